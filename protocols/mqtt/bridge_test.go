package mqtt

import (
	"testing"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

func bridge(p *wire.Connect) { p.Bridge = true }

func TestBridgeGetsRetainFlagsAndNoEcho(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		for topic, version := range map[string]option{"old": v31, "new": v311} {
			edge, other := b.connect("edge", version, bridge).subscribe(topic, 0), b.connect("a", version).subscribe(topic, 0)
			edge.send(msg(topic+"=up", 0)).expect()
			other.send(retained(msg(topic+"=down", 0))).expect(topic+"=up", topic+"=down")
			edge.expect(topic + "=down retain")
		}
	})
}

func TestBridgeReportsItsStateUnderSYS(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		const state = "$SYS/broker/connection/edge/state"
		all, edge := b.connect("all").subscribe("#", 0).subscribe("+/broker/#", 0), b.connect("edge", will(state, 0))
		edge.send(retained(msg(state+"=1", 1))).expect("PUBACK #1")
		dashboard := b.connect("a").subscribe("$SYS/broker/connection/#", 0)
		for _, rest := range []string{"state", "edge", "edge/other", "edge/state/x", "a/b/state"} {
			edge.send(msg("$SYS/broker/connection/"+rest+"=1", 1)).expect("PUBACK #1 87")
		}
		edge.drop()
		dashboard.expect(state+"=1 retain", state+"=gone")
		all.expect()
	})
}
