package history

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// settings are those of which a script may take one in each row. Small sizes and short times make
// the broker's rare work happen within a minute.
var settings = [][]string{
	{"storage.segment_bytes=128KiB", "storage.segment_bytes=2MiB", "storage.segment_bytes=4MiB"},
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
	// lean is one flow with few clients. Features and faults cost little and messages much, so such
	// a history tries a mixture for a part of the price.
	lean bool
	// steady makes the flows queues that can be assigned.
	steady bool
}

// drawNodes returns the number of nodes of a seed for which none was chosen. Three nodes cost five
// times as much as one, and so still get most of the processor's time.
func drawNodes(seed uint64) int { return pick(rand.New(rand.NewPCG(seed, 1)), 1, 1, 1, 3) }

func draw(seed uint64, nodes int) script {
	d := &drawer{Rand: rand.New(rand.NewPCG(seed, 0)), nodes: nodes, subscribes: seed%4 == 0}
	// Many short histories try more mixtures than a few long ones. A cluster needs time for its
	// elections, and pays more for each message.
	length, flows, bulkEvery := between(d.Rand, 4*time.Second, 20*time.Second), 1+d.IntN(3), 8
	if nodes > 1 {
		length, flows, bulkEvery = between(d.Rand, 12*time.Second, 28*time.Second), pick(d.Rand, 1, 1, 2), 12
	}
	if d.lean = d.IntN(4) > 0; d.lean {
		flows = 1
	}
	d.add("for", length.Round(time.Second).String())
	if d.steady = nodes > 1 && seed%steadyEvery == 0; d.steady {
		d.add("steady")
	}
	if d.IntN(4) > 0 {
		d.add("overtake")
	}
	if d.IntN(2) == 0 {
		d.add("lossy")
	}
	if d.IntN(2) == 0 { // as on a network volume
		syncs := pick(d.Rand, "3ms", "10ms", "20ms")
		if nodes > 1 { // with slower ones, a node may not catch up under load; see docs/operate/cluster.md
			syncs = "3ms"
		}
		d.add("syncs", syncs)
	}
	if nodes > 1 && d.IntN(6) == 0 {
		d.add("outside")
	}
	if d.IntN(bulkEvery) == 0 {
		d.add("bulk")
	}
	for i, row := range settings {
		if i == 0 && !d.has("bulk") && d.IntN(2) == 0 { // then a few messages fill a segment
			d.add("set", "storage.segment_bytes=64KiB")
		} else if d.IntN(3) == 0 || d.has("bulk") && strings.HasPrefix(row[0], "storage.") {
			d.add("set", pick(d.Rand, row...))
		}
	}
	for _, name := range []string{"a", "b", "c"}[:flows] {
		d.addFlow(name)
	}
	if !d.lean && d.IntN(3) == 0 {
		d.addClients("write", writers, &flow{name: everyFlow, members: d.flows}, 1+d.IntN(2))
	}
	d.addFaults(length)
	d.addFailovers(length)
	d.addDirect(length)
	d.addScenes()
	d.addImports()
	d.addNoAck()
	d.addEarlyDelivery(length)
	d.addExternal()
	d.addBlockedWork()
	d.addCrew(length)
	d.avoidAlarms()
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

// few returns one or two of some names.
func (d *drawer) few(all []string) []string {
	d.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all[:min(len(all), 1+d.IntN(2))]
}

// addFlow chooses aspects first and then their features. Otherwise the many ways to end a message
// would crowd out the rest, and most pairs of features would be rare.
func (d *drawer) addFlow(name string) {
	isQueue := d.IntN(4) > 0 || d.steady
	if isQueue && d.subscribes {
		name, d.subscribes = subscriptionPrefix+name, false
	}
	f := newFlow(name, isQueue)
	d.flows = append(d.flows, f)
	d.add(f.kind(), name)
	aspects := map[string][]string{}
	for _, feature := range names(features) {
		aspect := cmp.Or(features[feature].aspect, feature)
		aspects[aspect] = append(aspects[aspect], feature)
	}
	for _, aspect := range some(d.Rand, aspects)[:d.IntN(len(aspects))] {
		for _, feature := range d.few(aspects[aspect]) {
			if !(d.steady && slices.Contains(undealt, feature)) && f.turnOn(feature) {
				d.add("with", name, feature)
			}
		}
	}
	count, further := 1+d.IntN(3), 1+d.IntN(3)
	if d.lean && d.nodes > 1 { // an idle cluster costs more than its clients do
		count, further = 4, 2
	} else if d.lean {
		count, further = 2+d.IntN(2), 1+d.IntN(2)
	}
	for _, feature := range f.with {
		if kind := features[feature].writer; kind != "" {
			d.add("write", name, kind)
			count--
		}
	}
	writers, readers := writers, maps.Clone(readers)
	delete(readers, "no-ack") // see addNoAck
	if d.steady {
		writers, readers = dealable(writers), dealable(readers)
	}
	d.addClients("write", writers, f, max(1, count))
	if d.steady {
		d.addWaitingWorkers(f)
	} else if isQueue && d.IntN(4) > 0 { // most of a queue's features need a worker
		workers := maps.Clone(readers)
		maps.DeleteFunc(workers, func(_ string, kind clientKind) bool { return !kind.takes })
		d.addClients("read", workers, f, 1)
	}
	d.addClients("read", readers, f, further)
	if f.isSubscription() {
		d.add("read", name, "amqp10")
	}
	for _, way := range names(endings) {
		if endings[way](f) && d.IntN(2) == 0 {
			d.add("end", name, way)
		}
	}
}

// addClients adds clients of different kinds, and sometimes one of the restricted user.
func (d *drawer) addClients(verb string, table map[string]clientKind, f *flow, count int) {
	kinds := slices.DeleteFunc(some(d.Rand, table), func(name string) bool { return !table[name].fits(f) })
	for _, name := range kinds[:min(count, len(kinds))] {
		for range 1 + d.IntN(2)*table[name].company {
			d.add(verb, f.name, name)
		}
	}
	if kinds = slices.DeleteFunc(kinds, func(name string) bool { return !table[name].logsIn }); oneFlow(f) && d.IntN(6) == 0 {
		d.add(verb, f.name, kinds[0], restricted)
	}
}

// faultKinds returns a few kinds of a few families, so that each comes often in its history.
func (d *drawer) faultKinds() (kinds []string) {
	families := map[string][]string{}
	for _, name := range names(faults) {
		if f := faults[name]; f.family != "" && (!f.needsCluster || d.nodes > 1) && len(d.targets(f)) > 0 {
			families[f.family] = append(families[f.family], name)
		}
	}
	chosen := some(d.Rand, families)[:1+d.IntN(3)]
	switch {
	case d.IntN(8) == 0:
	case d.has("bulk"): // a start has to read the files that the bulk has left
		chosen[0] = "crash"
	case d.nodes > 1: // a cluster is too dear to be played without a failure
		chosen[0] = pick(d.Rand, "crash", "stall", "cut", "cut", "recovery")
	case d.IntN(2) == 0: // most of what one node promises is about a crash
		chosen = append(chosen, "crash")
	}
	for _, family := range chosen {
		kinds = append(kinds, d.few(families[family])...)
	}
	if slices.ContainsFunc(d.script, func(s step) bool { return s.arg(2) == restricted }) {
		kinds = append(kinds, "grant")
	}
	if len(d.targets(faults["policy"])) > 0 { // the feature of that name does nothing without it
		kinds = append(kinds, "policy")
	}
	return kinds
}

// addFault returns the time at which the fault ends.
func (d *drawer) addFault(name string, at time.Duration, targets ...string) time.Duration {
	f := faults[name]
	if f.onNode != nil && d.nodes == 1 { // no other node has anything to do meanwhile
		f.most /= pick[time.Duration](d.Rand, 2, 16)
	}
	s := step{at: at.Round(time.Millisecond), verb: name}
	s.hold = between(d.Rand, 0, pick(d.Rand, f.most/8, f.most/2, f.most)).Round(time.Millisecond)
	if targets == nil {
		targets = d.targets(f)
	}
	if target := pick(d.Rand, targets...); target != "" {
		s.args = []string{target}
	}
	d.script = append(d.script, s)
	return at + s.hold
}

// addFaults draws faults, of which some overlap, meet a rush, or hit the recovery from another.
func (d *drawer) addFaults(length time.Duration) {
	kinds := d.faultKinds()
	gap := pick(d.Rand, length/16, length/8, length/3)
	for range 1 + d.IntN(2) {
		d.addFault("rush", between(d.Rand, 0, length))
	}
	if d.IntN(2) == 0 { // it needs all nodes, so it comes where no other fault lasts
		at := between(d.Rand, 0, length)
		d.addFault("calm", at)
		d.addFault("surge", at)
	}
	if d.nodes == 1 && d.IntN(3) == 0 { // in a cluster, the loss of the majority fails commits
		d.addFault("remount", between(d.Rand, 0, length))
	}
	for at := between(d.Rand, 0, gap); at < length; at += between(d.Rand, 0, gap) {
		name := pick(d.Rand, kinds...)
		end := d.addFault(name, at)
		if faults[name].alone {
			continue
		}
		if d.IntN(3) == 0 {
			d.addFault("rush", max(0, at-between(d.Rand, 0, 100*time.Millisecond)))
		}
		switch other := pick(d.Rand, kinds...); {
		case faults[other].alone:
		case d.IntN(4) == 0: // the majority may go
			d.addFault(other, between(d.Rand, at, end))
		case d.IntN(3) == 0 && faults[other].onNode != nil:
			end = d.addFault(other, end+time.Millisecond, cueLine)
		}
		switch d.IntN(3) {
		case 0: // a later fault, such as a restart, could hide what this one has left behind
			d.addFault("calm", end)
			fallthrough
		case 1:
			at = end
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
// which costs as much as some hundred others.
const weekEvery = 1000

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
		return append([]string{"n1"}, cueNames...)
	}
	return nodeNames
}
