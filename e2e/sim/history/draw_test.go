package history

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"
)

// settings are those of which a script may take one in each row. Small sizes and short times make
// the broker's rare work happen within a minute.
var settings = [][]string{
	{"storage.segment_bytes=128KiB", "storage.segment_bytes=4MiB"},
	{"storage.checkpoint_bytes=1MiB"},
	{"retention.interval=1s", "retention.interval=10s"},
	{"cluster.gone_after=3s"},
	{"cluster.backlog_bytes=1MiB"},
	{"cluster.bodies=false"},
	{"group.initial_delay=0s"},
	{"shutdown.timeout=2s"},
	{"kafka.producer_batches=1"},
}

func names[T any](table map[string]T) []string { return slices.Sorted(maps.Keys(table)) }

func pick[T any](r *rand.Rand, among ...T) T { return among[r.IntN(len(among))] }

func between(r *rand.Rand, least, most time.Duration) time.Duration {
	return least + time.Duration(r.Int64N(int64(most-least)+1))
}

// drawer makes a script. It turns on only a part of everything, because a history with all
// features and faults at once would spend little time on any pair of them.
type drawer struct {
	*rand.Rand
	nodes int
	script
	flows []*flow
	// subscribes makes the first queue a subscription of JMS.
	subscribes bool
}

// drawNodes returns the number of nodes of a seed for which none was chosen.
func drawNodes(seed uint64) int { return pick(rand.New(rand.NewPCG(seed, 1)), 1, 3) }

func draw(seed uint64, nodes int) script {
	d := &drawer{Rand: rand.New(rand.NewPCG(seed, 0)), nodes: nodes, subscribes: seed%4 == 0}
	length := time.Duration(15+d.IntN(45)) * time.Second
	d.add("for", length.String())
	if d.IntN(4) > 0 {
		d.add("overtake")
	}
	for _, row := range settings {
		if d.IntN(3) == 0 {
			d.add("set", pick(d.Rand, row...))
		}
	}
	for _, name := range []string{"a", "b", "c"}[:1+d.IntN(3)] {
		d.addFlow(name)
	}
	if d.IntN(3) == 0 {
		d.addClients("write", writers, &flow{name: everyFlow, members: d.flows}, 1+d.IntN(2))
	}
	d.addFaults(length)
	return d.script
}

func (d *drawer) add(verb string, args ...string) {
	d.script = append(d.script, step{verb: verb, args: args})
}

// some returns the names of a table in random order.
func some[T any](r *rand.Rand, table map[string]T) []string {
	all := names(table)
	r.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

func (d *drawer) addFlow(name string) {
	isQueue := d.IntN(4) > 0
	if isQueue && d.subscribes {
		name, d.subscribes = subscriptionPrefix+name, false
	}
	f := newFlow(name, isQueue)
	d.flows = append(d.flows, f)
	d.add(f.kind(), name)
	for _, feature := range some(d.Rand, features)[:d.IntN(7)] {
		if f.turnOn(feature) {
			d.add("with", name, feature)
		}
	}
	for _, feature := range f.with {
		if kind := features[feature].writer; kind != "" {
			d.add("write", name, kind)
		}
	}
	d.addClients("write", writers, f, 1+d.IntN(3))
	d.addClients("read", readers, f, 1+d.IntN(4))
	if f.isSubscription() {
		d.add("read", name, "amqp10")
	}
}

func (d *drawer) addClients(verb string, table map[string]clientKind, f *flow, count int) {
	hasUser := d.IntN(6) == 0
	for count > 0 {
		name := pick(d.Rand, names(table)...)
		kind := table[name]
		if !kind.fits(f) {
			continue
		}
		if count--; hasUser && kind.logsIn && f.name != everyFlow {
			d.add(verb, f.name, name, restricted)
		}
		for range 1 + d.IntN(2)*kind.company {
			d.add(verb, f.name, name)
		}
	}
}

// addFaults draws faults of a few kinds, some of which overlap.
func (d *drawer) addFaults(length time.Duration) {
	kinds := slices.DeleteFunc(some(d.Rand, faults), func(name string) bool {
		f := faults[name]
		return f.rare || f.needsCluster && d.nodes == 1 || len(d.targets(f)) == 0
	})
	kinds = kinds[:min(len(kinds), 1+d.IntN(6))]
	if slices.ContainsFunc(d.script, func(s step) bool { return s.arg(2) == restricted }) {
		kinds = append(kinds, "grant")
	}
	gap := pick(d.Rand, 3*time.Second, 8*time.Second, 15*time.Second)
	for at := between(d.Rand, 0, gap); at < length; at += between(d.Rand, 0, gap) {
		name := pick(d.Rand, kinds...)
		f := faults[name]
		s := step{at: at.Round(time.Millisecond), verb: name}
		s.hold = between(d.Rand, 0, pick(d.Rand, f.most/8, f.most/2, f.most)).Round(time.Millisecond)
		if target := pick(d.Rand, d.targets(f)...); target != "" {
			s.args = []string{target}
		}
		if f.onNode != nil && !f.alone && d.nodes > 1 && d.IntN(4) == 0 { // the majority may go
			second := s
			second.at, second.args = s.at+between(d.Rand, 0, s.hold).Round(time.Millisecond), []string{pick(d.Rand, nodeNames...)}
			d.script = append(d.script, second)
		}
		if d.script = append(d.script, s); d.IntN(3) > 0 && !f.alone {
			at += s.hold
		}
	}
	// Three nodes tick too often for a week to be cheap.
	if d.nodes == 1 && d.IntN(weekEvery) == 0 {
		for i := range time.Duration(4) {
			d.script = append(d.script, step{at: (length * (i + 1) / 5).Round(time.Second), hold: 45 * time.Hour, verb: "idle"})
		}
	}
	d.sort()
}

// weekEvery is how many histories of one node there are for one that lasts a week,
// which costs as much as a hundred others.
const weekEvery = 300

// targets returns the words that may follow a fault's verb.
func (d *drawer) targets(f fault) (all []string) {
	switch {
	case f.onFlow != nil:
		for _, flow := range d.flows {
			if f.fits(flow) {
				all = append(all, flow.name)
			}
		}
		return all
	case f.onNode == nil:
		return []string{""}
	case d.nodes == 1:
		return []string{"n1"}
	}
	return nodeNames
}
