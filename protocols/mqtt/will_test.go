package mqtt

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

func retainWill(p *wire.Connect) { p.Will.Retain = true }

func TestLateWillLeavesANewerRetainedValue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var died time.Time
		c := newCluster(t, func(s *setup) { s.view.LastHeard = func(string, uint64) time.Time { return died } })
		victim, other := c.nodes[0], c.nodes[1]
		large := strings.Repeat("x", 5000)
		for _, topic := range []string{"back", "large", "older", "own"} {
			victim.connect(topic, will("s/"+topic, 0), retainWill)
		}
		victim.connect("twin1", will("twins", 0), retainWill)
		victim.connect("twin2", will("twins", 0), retainWill)
		other.publish(retained(msg("s/older=online", 1)))
		time.Sleep(5 * time.Second)
		victim.publish(retained(msg("s/own=online", 1)))
		victim.stop()
		died = time.Now()
		other.publish(retained(msg("s/back=online", 1)), retained(msg("s/large="+large, 1)))
		live := other.connect("live").subscribe("s/back", 0)
		live.expect("s/back=online retain")
		twins := other.connect("twins").subscribe("twins", 0)

		time.Sleep(5 * time.Second)
		c.dead.Store("n0", true)
		time.Sleep(time.Second)
		live.expect("s/back=gone", "s/back=online")
		twins.expect("twins=gone", "twins=gone")
		other.connect("later").subscribe("s/+", 0).
			expect("s/back=online retain", "s/large="+large[:20]+" retain", "s/older=gone retain", "s/own=gone retain")
	})
}

func TestWillThatTheLogCouldNotTakeLeavesANewerRetainedValue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		old := c.nodes[0].connect("old", will("state", 0), retainWill)
		time.Sleep(100 * time.Millisecond)
		c.order.Cut()
		old.drop() // its node tries each second to record this
		time.Sleep(2 * time.Second)
		c.order.Mend()
		c.nodes[1].publish(retained(msg("state=online", 1)))
		live := c.nodes[1].connect("live").subscribe("state", 0)
		time.Sleep(2 * time.Second)
		live.expect("state=online retain", "state=gone", "state=online")
		c.nodes[1].connect("later").subscribe("state", 0).expect("state=online retain")
	})
}

func TestDelayedWillThatIsOnTimeReplacesTheRetainedValue(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.connect("old", persistent, will("state", 5), retainWill).drop()
		time.Sleep(time.Second)
		b.publish(retained(msg("state=online", 1)))
		time.Sleep(5 * time.Second)
		b.connect("later").subscribe("state", 0).expect("state=gone retain")
	})
}

func TestNoLocalCoversTheOwnWill(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		witness := b.connect("witness").subscribeWith("site/#", wire.Subscription{NoLocal: true})
		for _, delay := range []uint32{0, 2} { // meanwhile the subscription is folded into the header
			b.connect("gateway", persistent, will("site/state", delay)).
				subscribeWith("site/#", wire.Subscription{QoS: 1, NoLocal: true}).drop()
			time.Sleep(3 * time.Second)
			witness.expect("site/state=gone")
			back := b.connect("gateway", persistent)
			back.expect()
			back.drop()
		}
	})
}
