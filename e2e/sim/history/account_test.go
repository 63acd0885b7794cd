package history

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"
)

// message is what the account knows of one message. Numbers count up over all flows.
type message struct {
	number   int
	size     int
	misfit   bool // its body breaks the schema
	flows    []*flow
	by       *visit
	sent     time.Time
	delay    time.Duration
	priority uint8 // 0 stands for none

	transient  bool
	transacted bool

	confirmed   bool
	confirmedAt time.Time // zero if its writer was never told
	seen        bool
	hidden      *objection // nil: it may be seen
}

// objection says which rule is broken if a message is seen, and why.
type objection struct{ rule, why string }

// body is JSON, so that a schema can judge it. Where there is none, binary data follows.
func (m *message) body() []byte {
	const format = bodyStart + `,"fits":%v,"padding":"%s"}`
	if m.by.flow.reaches("schema") {
		return fmt.Appendf(nil, format, m.number, !m.misfit, bytes.Repeat([]byte{'a' + byte(m.number%26)}, m.size))
	}
	return append(fmt.Appendf(nil, format, m.number, true, ""), binaryData()[m.number%largest:][:m.size]...)
}

const bodyStart = `{"number":%d`

const longestDelay = 20 * time.Second

// largest bounds the size of a message, and bulkBytes that of all messages of a history in bulk.
const largest, bulkBytes = 300_000, 40 << 20

// binaryData is mostly zeros and small numbers, as the broker's own formats are. Text could never
// be taken for one of them.
var binaryData = sync.OnceValue(func() []byte {
	r, data := rand.New(rand.NewPCG(0, 0)), make([]byte, 2*largest)
	for i := 0; i < len(data); i += 1 + r.IntN(5) {
		data[i] = byte(r.IntN(2 << r.IntN(8)))
	}
	return data
})

// schema is what the bodies fit unless they are schema violations.
const schema = `{"type":"object","properties":{"fits":{"const":true}},"required":["fits"]}`

// reader is somebody who is owed each message of a flow: the queue with all of its consumers
// together, a group, or a session.
type reader struct {
	name     string
	flow     *flow
	since    time.Time // it is owed what is sent from then on; zero: nothing yet
	receipts map[*message]*receipt
	served   time.Time // when one of its clients last got a message
	latest   sequence  // of a session

	subscribes bool // to the MQTT names of the flow, which a bound message does not have
}

type receipt struct {
	handled   bool
	rejected  bool
	missedBy  *visit    // has waited too long while it was ready
	isAwaited bool      // the reader of the dead letters has waited too
	fresh     int       // deliveries that were marked as the first
	settled   time.Time // when the broker confirmed its acknowledgement
	settledBy *visit    // the connection that got that confirmation
	noAck     moment    // its last delivery to a no-ack consumer
	restores  int64     // world.restores at its last delivery to an MQTT subscriber

	// These say when a worker last got it from the queue and from the dead-letter queue.
	taken, lettered time.Time
	byGroup         bool // the group of a move has got it

	isShareLetter bool // it was seen in its share group's dead-letter topic
}

func (r *reader) receipt(m *message) *receipt {
	if r.receipts[m] == nil {
		r.receipts[m] = new(receipt)
	}
	return r.receipts[m]
}

// period is a time in which something may have been so.
type period struct {
	from, until time.Time // until is zero while it lasts
}

func (p *period) overlaps(from, until time.Time) bool {
	return !p.from.After(until) && (p.until.IsZero() || !p.until.Before(from))
}

func anyOverlaps(periods []*period, from, until time.Time) bool {
	return slices.ContainsFunc(periods, func(p *period) bool { return p.overlaps(from, until) })
}

// place is where a record is stored.
type place struct {
	topic     string
	partition int32
	offset    int64
}

// compose returns a new message of a writer. One in forty is large enough to travel beside the
// replicated log.
func (v *visit) compose() *message {
	v.mu.Lock()
	defer v.mu.Unlock()
	m := &message{number: len(v.messages), size: v.rand.IntN(200), flows: v.flow.targets(), by: v, sent: time.Now()}
	switch {
	case (v.script.has("bulk") || v.isHeavy.Load()) && v.faulty.Load() && v.padded < bulkBytes && v.rand.IntN(4) > 0:
		m.size = v.rand.IntN(largest)
	case v.rand.IntN(40) == 0:
		m.size = 30_000 + v.rand.IntN(60_000)
	case v.flow.reaches("direct") && v.rand.IntN(2) == 0:
		m.size = packedSize + v.rand.IntN(2*packedSize)
	case v.flow.reaches("direct") && v.rand.IntN(2) == 0:
		m.size = modestSize + v.rand.IntN(packedSize/2)
	}
	v.padded += m.size
	if v.flow.has("schema") && !v.kind.delays && !v.kind.isBound && !v.kind.replies && v.rand.IntN(40) == 0 {
		m.misfit, m.hidden = true, &objection{"forged", "it does not fit the schema"}
	}
	if v.flow.reaches("priority") && !strings.HasPrefix(v.kindName, "mqtt") {
		m.priority = uint8(v.rand.IntN(4))
	}
	if v.kind.delays {
		m.delay = between(v.rand, time.Millisecond, pick(v.rand, 50*time.Millisecond, longestDelay)).Truncate(time.Millisecond)
	}
	m.transient = v.kind.hasModes && v.drawsTransient()
	v.messages = append(v.messages, m)
	v.cue(cueWrite, v.node)
	return m
}

// confirm notes that the broker has taken messages.
func (v *visit) confirm(ms ...*message) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, m := range ms {
		v.note("confirmed", "%s: %d is confirmed", v.name, m.number)
		if m.misfit {
			v.wrong("forged", "%s was confirmed %d, which does not fit the schema", v.name, m.number)
		}
		v.checkRight(m.by, m, "wrote")
		if m.hidden == nil { // a message that no queue takes needs no fsync
			v.checkSynced(m, "a confirm")
		}
		m.confirmed, m.confirmedAt, v.served = true, time.Now(), time.Now()
	}
	v.cue(cueConfirm, v.node)
}

// hide notes that nobody may see, or have seen, these messages. nil lifts that.
func (w *world) hide(o *objection, ms ...*message) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, m := range ms {
		if m.seen && o != nil {
			w.wrong(o.rule, "%d was seen, but %s", m.number, o.why)
		}
		if !m.misfit {
			m.hidden = o
		}
	}
}

// checkRight is for a client that has written or read a message just now.
func (w *world) checkRight(v *visit, m *message, did string) {
	if v.user != restricted {
		return
	}
	w.judged(checkGranted)
	for _, b := range w.cluster.Nodes {
		if (b == v.node || v.roams.Load()) && anyOverlaps(w.grants[b], m.sent, time.Now()) {
			return
		}
	}
	w.wrong("rights", "%s %s %d, and has had no right since that was sent", v.name, did, m.number)
}

// see checks a body that a client has got, and returns its message.
func (v *visit) see(body []byte) *message {
	v.mu.Lock()
	defer v.mu.Unlock()
	var number int
	if _, err := fmt.Fscanf(bytes.NewReader(body), bodyStart, &number); err != nil || number < 0 || number >= len(v.messages) {
		v.wrong("forged", "%s got %.100q", v.name, body)
	}
	m := v.messages[number]
	v.note("delivered", "%s: got %d", v.name, m.number)
	v.cue(cueRead, v.node)
	v.judged(checkBody)
	v.reader.served, v.served = time.Now(), time.Now()
	if m.sent.After(v.newest) {
		v.newest = m.sent
	}
	switch waited := time.Since(m.sent); {
	case !bytes.Equal(body, m.body()) || !slices.Contains(m.flows, v.flow):
		v.wrong("forged", "%s got %d, which is changed or was not sent there: %.100q", v.name, m.number, body)
	case m.hidden != nil:
		v.wrong(m.hidden.rule, "%s got %d, but %s", v.name, m.number, m.hidden.why)
	case m.delay > 0 && v.judges(checkDelay, m.by.mayBeEarly(m.sent)) && waited < m.delay:
		v.wrong("early", "%s got %d after %v, and its delay is %v", v.name, m.number, waited, m.delay)
	}
	v.checkRight(m.by, m, "wrote")
	v.checkRight(v, m, "read")
	v.checkSyncedDelivery(m)
	v.noteSight(m)
	if m.seen = true; v.reader.since.IsZero() && v.kind.startsLate {
		v.reader.since = time.Now()
	}
	return m
}

// handle notes that a reader is about to acknowledge a message, and needs it no more.
func (v *visit) handle(m *message) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.reader.receipt(m).handled = true
}

// settle notes that the broker has confirmed the acknowledgements of messages.
func (v *visit) settle(ms ...*message) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, m := range ms {
		v.note("settled", "%s: %d is settled", v.name, m.number)
		r := v.reader.receipt(m)
		if v.judged(checkSettled); !r.settled.IsZero() {
			v.wrong("twice", "%s has settled %d, which was settled before", v.name, m.number)
		}
		if r.isShareLetter {
			v.wrong("twice", "%s has settled %d, which is a dead letter", v.name, m.number)
		}
		v.checkSynced(m, "a confirmed acknowledgement")
		r.settled, r.settledBy = time.Now(), v
	}
}

// locate notes where a Kafka client has found a message, or was told that it is.
func (v *visit) locate(m *message, at place) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if other := v.stored[at]; other != nil && other != m {
		v.wrong("forged", "%s finds %d at %v, where %d was", v.name, m.number, at, other.number)
	}
	key := copyOf{m, at.topic}
	if known, is := v.places[key]; is && v.judges(checkStored, v.flow.has("tail")) && known != at {
		v.wrong("twice", "%s finds %d at %v, and it is at %v too", v.name, m.number, at, known)
	}
	v.stored[at], v.places[key] = m, at
}

// identify notes the producer id with which a record was stored.
func (v *visit) identify(id int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if other := v.producers[id]; other != nil && other != v.client {
		v.wrong("twice", "%s has the producer id %d, which %s had", v.name, id, other.name)
	}
	v.producers[id] = v.client
}

// copyOf is a message in one topic.
type copyOf struct {
	*message
	topic string
}

func (r *reader) isOwed(m *message) bool {
	isInTime := !r.since.IsZero() && !m.sent.Before(r.since)
	return m.confirmed && m.hidden == nil && slices.Contains(m.flows, r.flow) && isInTime && !(r.subscribes && m.by.kind.isBound)
}

// missing returns the numbers of the messages that a reader is owed and has not handled.
func (w *world) missing(r *reader) (numbers []int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var handled, excused int64
	purges := purgeExcuses{}
	for _, m := range w.messages {
		switch {
		case !r.isOwed(m):
		case r.receipt(m).handled:
			handled++
		case r == r.flow.queue && r.flow.mayBeSpilled(m), purges.excuse(r, m):
			excused++
		default:
			numbers = append(numbers, m.number)
		}
	}
	if len(numbers) == 0 { // the caller asks until then
		w.tally[checkArrived].judged.Add(handled)
		w.tally[checkArrived].excused.Add(excused)
	}
	return numbers
}

// checkOrder compares the offsets of the confirmed messages that each connection has sent.
func (w *world) checkOrder(f *flow) {
	w.mu.Lock()
	defer w.mu.Unlock()
	type lane struct {
		by        *visit
		partition int32
	}
	last := map[lane]int64{}
	for _, m := range w.messages {
		at, isKnown := w.places[copyOf{m, f.name}]
		if !isKnown || !m.confirmed || m.delay > 0 || m.by.kind.resends || f.isRerouted(m) || !w.judges(checkOffsets, f.has("tail")) {
			continue
		}
		if before, is := last[lane{m.by, at.partition}]; is && at.offset < before {
			w.wrong("order", "%d of %s is at %v, and an earlier message at offset %d", m.number, m.by.name, at, before)
		}
		last[lane{m.by, at.partition}] = at.offset
	}
}

// commitWhole notes that a writer is about to commit messages. If it never learns the outcome and
// one of them is seen, all are owed.
func (v *visit) commitWhole(ms []*message) {
	v.hide(nil, ms...)
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, m := range ms {
		m.transacted = true
	}
	v.commits = append(v.commits, ms)
	v.cue(cueCommit, v.node)
}

// completeCommits counts the messages of a transaction as confirmed if one of them was seen.
func (w *world) completeCommits() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, ms := range w.commits {
		if slices.ContainsFunc(ms, func(m *message) bool { return m.seen }) {
			for _, m := range ms {
				m.confirmed = true
			}
		}
	}
}
