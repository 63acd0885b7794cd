package oracle

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// kafkaVerbs are the steps that a seed draws from, with their weights. Those of the operator do
// nothing in the play on the old broker alone.
var kafkaVerbs = map[string]struct {
	weight  int
	ofGroup bool
	play    func(p *kafkaPlay, t *kafkaTopic, g *kafkaGroup, n int)
}{
	"write":          {12, false, func(p *kafkaPlay, t *kafkaTopic, _ *kafkaGroup, n int) { p.write(t, t.side, n) }},
	"write-odd":      {3, false, func(p *kafkaPlay, t *kafkaTopic, _ *kafkaGroup, n int) { p.writeOdd(t, n) }},
	"forget":         {2, false, func(p *kafkaPlay, t *kafkaTopic, _ *kafkaGroup, n int) { p.writeAtOld(t, n) }},
	"read":           {8, true, func(p *kafkaPlay, _ *kafkaTopic, g *kafkaGroup, n int) { p.read(g, n) }},
	"grow":           {1, false, func(p *kafkaPlay, t *kafkaTopic, _ *kafkaGroup, _ int) { p.grow(t) }},
	"delete":         {1, false, func(p *kafkaPlay, t *kafkaTopic, _ *kafkaGroup, n int) { p.delete(t, n%2 == 0) }},
	"outage":         {2, false, func(p *kafkaPlay, t *kafkaTopic, _ *kafkaGroup, n int) { p.outage(t, n) }},
	"move-group":     {7, true, func(p *kafkaPlay, _ *kafkaTopic, g *kafkaGroup, _ int) { p.moveGroup(g) }},
	"move-producers": {8, false, func(p *kafkaPlay, t *kafkaTopic, _ *kafkaGroup, _ int) { p.moveProducers(t) }},
	"restart":        {1, false, func(p *kafkaPlay, _ *kafkaTopic, _ *kafkaGroup, _ int) { p.stopCommand(); p.startCommand() }},
}

func sortedVerbs() []string { return slices.Sorted(maps.Keys(kafkaVerbs)) }

// The excuses are the rows of docs/reference/import-kafka.md#what-differs-from-one-kafka, word for
// word.
const (
	namedLoss   excuse = "A group lacks records, or a table keeps a deleted key."
	namedRepeat excuse = "A group repeats records."
	ownOffsets  excuse = "An application that stores its own offsets skips or repeats records."
)

const everything = math.MaxInt

// kafkaPlay is one play of a company. It belongs to one goroutine.
type kafkaPlay struct {
	t         *testing.T
	prefix    string // of the topics' and groups' names
	old, here *kafkaSide
	operator  *operator // nil in the play on the old broker alone
	topics    []*kafkaTopic
	groups    []*kafkaGroup

	outcome outcome
	written int
	topicOf map[string]*kafkaTopic // by a record's value
	lost    map[string]bool        // values and keys whose loss the status has named

	isFollowing bool
	isSettled   bool // the command has made a whole round since the last change
	ticks       int64
}

type kafkaTopic struct {
	topicKind
	name      string
	side      *kafkaSide // of its producers
	isDeleted bool
	isShifted bool // its offsets may have differed between the sides
	isHurt    bool // it has had a forgotten producer or a loss, so the command may object to a move
}

type kafkaGroup struct {
	habit     habit
	name      string
	topics    []*kafkaTopic
	side      *kafkaSide
	own       kadm.Offsets // with keepsOffsets
	member    *kgo.Client  // nil while the group is stopped
	stoppedAt int          // the length of the command's output at its last progress
	hasRun    bool         // since the command last made a whole round
	mayRepeat bool
}

// playKafka takes the company's steps, and then lets each service read the rest on both sides.
func playKafka(c kafkaCompany, prefix string, old, here *kafkaSide, o *operator) *kafkaPlay {
	p := &kafkaPlay{
		t: old.t, prefix: prefix, old: old, here: here, operator: o, outcome: outcome{}, topicOf: map[string]*kafkaTopic{}, lost: map[string]bool{},
	}
	p.found(c)
	for i, s := range c.steps {
		if o != nil {
			p.t.Logf("step %d: %v", i, s)
		}
		if t, verb := p.topics[s.topic], kafkaVerbs[s.verb]; verb.ofGroup || !t.isDeleted {
			verb.play(p, t, p.groups[s.group], s.n)
		}
	}
	for range 2 {
		for _, g := range p.groups {
			p.moveGroup(g)
		}
		for _, g := range p.groups {
			p.read(g, everything)
		}
	}
	for _, g := range p.groups {
		p.takeBack(g)
		p.read(g, everything)
	}
	p.settle()
	for _, t := range p.topics {
		if t.compacted && !t.isDeleted {
			p.readTable(t, "at the old broker", old)
			p.readTable(t, "here", here)
		}
	}
	p.checkWhoRemains()
	return p
}

// found sets the company up at the old broker, and begins the move.
func (p *kafkaPlay) found(c kafkaCompany) {
	for i, kind := range c.topics {
		t := &kafkaTopic{topicKind: kind, name: fmt.Sprintf("%st%d", p.prefix, i), side: p.old}
		p.topics = append(p.topics, t)
		p.create(t)
	}
	for i, kind := range c.groups {
		g := &kafkaGroup{habit: kind.habit, name: fmt.Sprintf("%sg%d", p.prefix, i), side: p.old, own: kadm.Offsets{}}
		for _, t := range kind.topics {
			g.topics = append(g.topics, p.topics[t])
		}
		if p.groups = append(p.groups, g); g.habit == onlyListens {
			p.old.join(g.name, g.subscription())
		}
		p.read(g, 0)
	}
	for _, t := range p.topics {
		p.write(t, p.old, 6)
	}
	if p.operator != nil {
		p.old.create(p.clock(), 1, nil)
		var ticks []*kgo.Record
		for range ticksMax {
			ticks = append(ticks, &kgo.Record{Topic: p.clock()})
		}
		must(p.t, p.old.client().ProduceSync(p.t.Context(), ticks...).FirstErr())
	}
	p.startCommand()
}

func (p *kafkaPlay) create(t *kafkaTopic) {
	var settings map[string]*string
	if t.compacted {
		settings = map[string]*string{"cleanup.policy": new("compact"), "segment.ms": new("100"), "min.cleanable.dirty.ratio": new("0")}
	}
	p.old.create(t.name, t.partitions, settings)
}

func (g *kafkaGroup) subscription() (names []string) {
	for _, t := range g.topics {
		if !t.isDeleted {
			names = append(names, t.name)
		}
	}
	return names
}

func (p *kafkaPlay) readersOf(t *kafkaTopic) []*kafkaGroup {
	return slices.DeleteFunc(slices.Clone(p.groups), func(g *kafkaGroup) bool { return !slices.Contains(g.topics, t) })
}

func (p *kafkaPlay) note(service, what string) {
	p.outcome[fact{strings.TrimPrefix(service, p.prefix), what}]++
}

// newRecord has a value that no other has. In a compacted topic every fourth deletes its key.
func (p *kafkaPlay) newRecord(t *kafkaTopic) *kgo.Record {
	p.written++
	r := &kgo.Record{Partition: int32(p.written) % t.partitions, Key: fmt.Append(nil, "key ", p.written%5), Value: fmt.Append(nil, p.written)}
	if p.topicOf[string(r.Value)] = t; t.compacted && p.written%4 == 0 {
		r.Value = nil
	}
	return r
}

func (p *kafkaPlay) send(t *kafkaTopic, s *kafkaSide, inTransactions bool, records ...*kgo.Record) {
	p.isSettled = false
	t.isShifted = t.isShifted || t.side != p.old && (inTransactions || s == p.old)
	for i, refusal := range s.produce(t.name, inTransactions, records) {
		if refusal != "" {
			p.note(t.name+"'s producer", fmt.Sprintf("%s for %s", refusal, records[i].Value))
		}
	}
}

func (p *kafkaPlay) write(t *kafkaTopic, s *kafkaSide, n int) (values []string) {
	var records []*kgo.Record
	for range n {
		r := p.newRecord(t)
		records, values = append(records, r), append(values, string(r.Value))
	}
	p.send(t, s, t.transactional, records...)
	return values
}

// writeOdd writes a record that a broker may refuse.
func (p *kafkaPlay) writeOdd(t *kafkaTopic, n int) {
	r := p.newRecord(t)
	switch n % 4 {
	case 0:
		r.Headers = []kgo.RecordHeader{{Key: "large", Value: bytes.Repeat([]byte{'x'}, 1_200_000)}}
	case 1:
		r.Key = nil
	default:
		r.Timestamp = time.Now().Add(24 * time.Hour)
	}
	if !t.compacted || r.Timestamp.IsZero() { // a record from the future would put off compaction
		p.send(t, t.side, false, r)
	}
}

// writeAtOld is a producer that nobody has told of the move.
func (p *kafkaPlay) writeAtOld(t *kafkaTopic, n int) {
	if t.compacted {
		return
	}
	p.write(t, p.old, n)
	if t.side != p.old {
		t.isHurt = true
		if !p.isNamed(t) {
			p.t.Errorf("the status does not name %s, which has a forgotten producer", t.name)
		}
	}
}

// read handles up to n records of each partition. Without an offset it begins at the end, which is
// the default of most clients. After an odd number the member stays in its group.
func (p *kafkaPlay) read(g *kafkaGroup, n int) {
	if g.habit == onlyListens || len(g.subscription()) == 0 {
		return
	}
	p.settle()
	offsets, next := g.own, kadm.Offsets{}
	if g.habit == commits {
		if g.member == nil {
			g.member = g.side.join(g.name, g.subscription())
		}
		offsets = g.side.offsets(g.name)
	}
	for _, t := range g.topics {
		for i := int32(0); i < t.partitions && !t.isDeleted; i++ {
			from := int64(-1)
			if o, found := offsets.Lookup(t.name, i); found {
				from = o.At
			}
			records, end := g.side.fetch(t.name, i, from)
			if n < len(records) {
				records, end = records[:n], records[n].Offset
			}
			for _, r := range records {
				p.note(g.name, string(r.Value))
			}
			next.AddOffset(t.name, i, end, -1)
		}
	}
	if g.own = next; g.member == nil {
		return
	}
	hasMoved := false
	next.Each(func(o kadm.Offset) {
		before, found := offsets.Lookup(o.Topic, o.Partition)
		hasMoved = hasMoved || !found || before.At != o.At
	})
	if hasMoved && p.operator != nil {
		g.stoppedAt = len(p.operator.said())
	}
	g.side.commit(g.name, g.member, next)
	if n == everything || n%2 == 0 {
		g.stop()
	}
}

func (g *kafkaGroup) stop() {
	if g.member != nil {
		g.member.Close()
		g.member, g.hasRun = nil, true
	}
}

func (p *kafkaPlay) readTable(t *kafkaTopic, where string, s *kafkaSide) {
	for key, value := range s.table(t.name) {
		if value != nil {
			p.note(t.name+" "+where, fmt.Sprintf("%s=%s", key, value))
		}
	}
}

// table returns the last value of each key, and nil for a tombstone.
func (s *kafkaSide) table(topic string) map[string][]byte {
	records, _ := s.fetch(topic, 0, 0)
	values := map[string][]byte{}
	for _, r := range records {
		values[string(r.Key)] = r.Value
	}
	return values
}

// grow adds a partition, in which the groups then take their places.
func (p *kafkaPlay) grow(t *kafkaTopic) {
	if t.compacted {
		return
	}
	t.partitions++
	p.old.grow(t.name, t.partitions)
	if p.isSettled = false; t.side != p.old {
		p.here.grow(t.name, t.partitions)
	}
	for _, g := range p.readersOf(t) {
		p.read(g, 0)
	}
}

// delete deletes a topic at the old broker once it is read, and may create it again.
func (p *kafkaPlay) delete(t *kafkaTopic, createsAgain bool) {
	if t.side != p.old {
		p.moveProducers(t)
	}
	for _, g := range p.readersOf(t) {
		p.read(g, everything)
	}
	p.settle()
	p.old.delete(t.name)
	if t.isDeleted, p.isSettled = !createsAgain, false; t.isDeleted {
		return
	}
	if p.settle(); p.operator != nil {
		p.here.delete(t.name)
	}
	p.create(t)
	p.isSettled = false
	for _, g := range p.readersOf(t) {
		delete(g.own, t.name)
		p.read(g, 0)
	}
}

// outage stops the command for longer than the topic keeps its records, or its tombstones.
func (p *kafkaPlay) outage(t *kafkaTopic, n int) {
	var atRisk []string
	if t.compacted {
		key := fmt.Sprint("doomed ", p.written)
		p.send(t, t.side, false, &kgo.Record{Key: []byte(key), Value: []byte("alive")})
		p.settle()
		p.stopCommand()
		p.purge(t, key)
		defer t.side.set(t.name, "delete.retention.ms", "86400000")
		atRisk = []string{key + "=alive"}
	} else {
		for _, g := range p.readersOf(t) {
			if t.isHurt { // it may have a forgotten producer's records to read
				p.takeBack(g)
			}
			p.read(g, everything)
		}
		p.isSettled = false
		p.settle()
		p.stopCommand()
		atRisk = p.write(t, t.side, n)
		for _, g := range p.readersOf(t) {
			p.read(g, everything)
		}
		t.side.trim(t.name, t.partitions)
		t.isShifted = t.isShifted || t.side != p.old
	}
	p.startCommand()
	if t.isHurt = true; p.operator != nil && p.isNamed(t) {
		for _, what := range atRisk {
			p.lost[what] = true
		}
	}
}

// purge deletes a key, and waits until compaction has removed its tombstone.
func (p *kafkaPlay) purge(t *kafkaTopic, key string) {
	t.side.set(t.name, "delete.retention.ms", "200")
	p.send(t, t.side, false, &kgo.Record{Key: []byte(key)})
	must(p.t, harness.Await(patience, "compaction", func() error {
		p.send(t, t.side, false, &kgo.Record{Key: []byte("filler"), Value: []byte("x")}) // it closes a segment
		if _, found := t.side.table(t.name)[key]; found {
			time.Sleep(300 * time.Millisecond) // bounds the load
			return errors.New("the key is still there")
		}
		return nil
	}))
}

// excuseFor judges a difference between this play and the one on the old broker alone.
func (p *kafkaPlay) excuseFor(f fact, isMissing bool) excuse {
	i := slices.IndexFunc(p.groups, func(g *kafkaGroup) bool { return g.name == p.prefix+f.service })
	switch {
	case p.lost[f.what] && isMissing == (i >= 0): // a group lacks a record, or a table keeps a key
		return namedLoss
	case i < 0 || p.topicOf[f.what] == nil:
	case p.groups[i].habit == keepsOffsets && p.topicOf[f.what].isShifted:
		return ownOffsets
	case p.groups[i].mayRepeat && !isMissing && p.topicOf[f.what].isHurt:
		return namedRepeat
	}
	return ""
}
