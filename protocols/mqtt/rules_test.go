package mqtt

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/viewlayer/session"
)

var telemetry = session.Rule{Filter: "+/telemetry", Topic: "telemetry", Key: 1}

func withRules(rules ...session.Rule) func(*setup) { return func(s *setup) { s.view.Rules = rules } }

// recordKeys returns the keys of the records in each topic of the log.
func (b *broker) recordKeys() string {
	topics, err := b.topics.List("/")
	must(b.t, err)
	var lines []string
	for _, t := range topics {
		chunk, _, err := b.store.ReadFrom(t.Shards[0], 0, 1<<20, nil)
		must(b.t, err)
		line := t.Name + ":"
		for _, batch := range chunk.Batches {
			for it := batch.Iter(nil); it.Next(); {
				line += " " + string(it.Record().Key)
			}
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "; ")
}

func TestRuleChoosesTopicAndKeyAndSubscribersSeeNoDifference(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		all, one := b.connect("all").subscribe("#", 0), b.connect("one").subscribe("d1/#", 0)
		member := b.connect("member").subscribe("$share/g/d2/+", 0)
		own := none.AddUser([]byte("mqtt-topic"), []byte("d1/telemetry"))
		b.publish(msg("d1/telemetry=1", 1), msg("d2/telemetry=2", 1, own...), msg("telemetry/x=3", 1, own...))
		got := all.expect("d1/telemetry=1", "d2/telemetry=2", "telemetry/x=3")
		for i, want := range []wire.Properties{nil, own, own} {
			equal(t, "properties", string(got[i].properties), string(want))
		}
		b.publish(retained(msg("d1/state/on=4", 1)))
		b.publish(msg("d3/other=5", 1))
		one.expect("d1/telemetry=1", "d1/state/on=4")
		member.expect("d2/telemetry=2")
		b.connect("late").subscribe("d1/#", 0).expect("d1/state/on=4 retain")
		equal(t, "keys", b.recordKeys(), "d3: d3/other; states: d1/state/on; telemetry: d1 d2 telemetry/x")
	}, withRules(telemetry, session.Rule{Filter: "+/state/#", Topic: "states"}))
}

func TestSessionsLoseNothingWhenRulesChange(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.publish(series("telemetry/old=%d", 1, 5)...)
		b.trim("telemetry") // no loss for those who never subscribed to it
		b.connect("own", persistent).subscribe("d1/#", 1).drop()
		b.connect("member", persistent).subscribe("$share/g/d1/#", 1).drop()
		for i, rules := range [][]session.Rule{nil, {telemetry}, {{Filter: "#", Topic: "all"}}, nil} {
			b.view.Rules = rules
			b.cutPower()
			b.publish(msg(fmt.Sprint("d1/telemetry=", i), 1))
		}
		for _, id := range []string{"own", "member"} {
			expectSeries(t, slices.Sorted(slices.Values(b.connect(id, persistent).drain())), 4)
		}
		equal(t, "skipped", b.sessions.Stats().Skipped, 0)
		equal(t, "keys", b.recordKeys(), "all: d1/telemetry; d1: d1/telemetry d1/telemetry; telemetry: d1")
	})
}

func TestLogSuggestsRulesOnceAtAThousandTopics(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.publish(series("a%d/t=x", 0, 999)...)
		equal(t, "lines", len(b.logged), 0)
		b.publish(series("b%d/t=x", 0, 5)...)
		equal(t, "lines", len(b.logged), 1)
		equal(t, b.logged[0], strings.Contains(b.logged[0], "1000 implicit topics") && strings.Contains(b.logged[0], "mqtt.rules"), true)
	})
}
