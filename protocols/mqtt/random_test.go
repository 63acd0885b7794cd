package mqtt

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

// device is a client that keeps its half of a persistent session. It publishes counters with QoS 2,
// and checks those that it gets.
type device struct {
	*client
	name, filter string
	qos          byte
	published    int
	unfinished   map[uint16]packet // the PUBLISH or PUBREL to repeat on a new connection
	unreleased   map[uint16]bool
	next         map[string]int // the counter that each topic must bring next
}

func (d *device) reconnect(b *broker, r *rand.Rand) {
	d.client = b.connect(d.name, persistent, with(wire.ReceiveMaximum, 1+r.Uint32N(20)))
	for _, id := range slices.Sorted(maps.Keys(d.unfinished)) {
		d.send(d.unfinished[id])
	}
}

func (d *device) publishNext() {
	m := msg(fmt.Sprintf("%s/n=%d", d.name, d.published), 2)
	d.published++
	m.PacketID = uint16(d.published)
	d.unfinished[m.PacketID] = m
	d.send(m)
}

// answer handles up to n packets, and reports whether there were any.
func (d *device) answer(n int) bool {
	rs := d.takeUpTo(n)
	for _, r := range rs {
		switch r.kind {
		case wire.PUBREC:
			d.unfinished[r.id] = ack(wire.PUBREL, r.id)
			d.send(d.unfinished[r.id])
		case wire.PUBCOMP:
			delete(d.unfinished, r.id)
		case wire.PUBREL:
			delete(d.unreleased, r.id)
			d.send(ack(wire.PUBCOMP, r.id))
		case wire.PUBLISH:
			d.accept(r)
		default:
			d.t.Fatalf("%s got %s", d.name, r.line)
		}
	}
	return len(rs) > 0
}

func (d *device) accept(r received) {
	name := string(r.publish.Topic)
	switch n, _ := strconv.Atoi(string(r.publish.Payload)); {
	case d.unreleased[r.id], d.qos == 1 && n < d.next[name]:
	case n == d.next[name]:
		d.next[name]++
	default:
		d.t.Fatalf("%s got %s and waits for %d", d.name, r.line, d.next[name])
	}
	if d.qos == 1 {
		d.send(ack(wire.PUBACK, r.id))
		return
	}
	d.unreleased[r.id] = true
	d.send(ack(wire.PUBREC, r.id))
}

// runHistory lets devices publish, answer and reconnect at random. A single node also loses power.
func runHistory(t *testing.T, r *rand.Rand, nodes ...*broker) {
	devices := []*device{
		{name: "a", filter: "#", qos: 2}, {name: "b", filter: "+/n", qos: 1},
		{name: "c", filter: "$share/g/#", qos: 2}, {name: "d", filter: "$share/h/#", qos: 1},
	}
	for _, d := range devices {
		d.unfinished, d.unreleased, d.next = map[uint16]packet{}, map[uint16]bool{}, map[string]int{}
		d.reconnect(nodes[0], r)
		d.subscribe(d.filter, d.qos)
	}
	for range 600 {
		switch d, n := devices[r.IntN(len(devices))], r.IntN(100); {
		case n < 40:
			d.publishNext()
		case n < 85:
			d.answer(r.IntN(20))
		case n < 88:
			time.Sleep(time.Second)
		case n < 97 || len(nodes) > 1:
			if n%2 == 0 {
				d.conn.Close()
			}
			d.reconnect(nodes[r.IntN(len(nodes))], r)
		default:
			nodes[0].cutPower()
			for _, d := range devices {
				d.reconnect(nodes[0], r)
			}
		}
	}
	for busy := true; busy; {
		busy = slices.ContainsFunc(devices, func(d *device) bool { return d.answer(100) })
	}
	for _, d := range devices {
		equal(t, "open handshakes of "+d.name, len(d.unfinished)+len(d.unreleased), 0)
		for _, from := range devices {
			equal(t, "messages from "+from.name+" to "+d.name, d.next[from.name+"/n"], from.published)
		}
	}
}

func TestRandomHistoryWithPowerCuts(t *testing.T) {
	r := seed.Rand(t)
	scene(t, func(t *testing.T, b *broker) { runHistory(t, r, b) })
}

func TestRandomHistoryOnThreeNodes(t *testing.T) {
	r := seed.Rand(t)
	clusterScene(t, func(t *testing.T, c *cluster) { runHistory(t, r, c.nodes...) })
}
