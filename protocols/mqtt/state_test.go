package mqtt

import (
	"fmt"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/viewlayer/session"
)

func TestFullStateRefusesOnlyWhatIsNew(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.connect("old", persistent).subscribe("t/#", 0).send(retained(msg("t/a=1", 1))).drop()
		for range 2 { // Two calls forget the peak of that client's buffers, which would count as room.
			b.options.Memory.Measure(0, 1<<20)
		}
		b.options.Memory.Measure(1<<20, 1<<20)
		b.knock("new", persistent).expect("CONNACK 97", closed)
		b.connect("c").send(retained(msg("t/a=2", 1)), retained(msg("t/b=3", 1)), msg("u/a=4", 1), msg("t/c=5", 1)).
			expect("PUBACK #1", "PUBACK #1 97", "PUBACK #1 97", "PUBACK #1")
		equal(t, "session present", b.connect("old", persistent).connack.SessionPresent, true)
	}, withMemory)
}

func TestDeepFiltersAreRefusedWhenTheirIndexesFillTheMemory(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.options.Memory.Measure(1, 1<<20)
		wish := &wire.Subscribe{PacketID: 1}
		for i := range 1000 {
			wish.Subscriptions = append(wish.Subscriptions, wire.Subscription{Filter: fmt.Append(nil, i, strings.Repeat("/", session.LevelsMax-1))})
		}
		b.connect("deep").send(wish).await()
		if n := b.sessions.Stats().Subscriptions; n < 50 || n > 90 { // each takes 12 KiB
			t.Errorf("1 MiB holds %d filters", n)
		}
	}, withMemory)
}

func TestAliasOfAnInvalidTopicKeepsNoMemory(t *testing.T) {
	c := &connection{server: &Server{}}
	p := wire.Publish{Topic: make([]byte, 60_000), Properties: none.AddInt(wire.TopicAlias, 1)}
	must(t, c.resolveAlias(&p))
	p.Topic = nil
	must(t, c.resolveAlias(&p))
	equal(t, "the topic of the alias", string(p.Topic), "#")
}
