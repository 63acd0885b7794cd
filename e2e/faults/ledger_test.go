package faults

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/twmb/franz-go/pkg/kgo"
)

// ledger records what the clients of a workload are told, and judges it. Most rules hold in
// whatever order the clients hear of things: a node that was paused may still send a message that
// other nodes have meanwhile given to another consumer.
//
// A single broker is held to stricter rules as well, because its lives give an order. A life is one
// process of the broker.
type ledger struct {
	single   bool // the broker is no cluster
	began    time.Time
	mu       sync.Mutex
	lives    int // that a single broker has ended
	messages map[queued]*fate
	records  map[recordAt]value
	values   map[value]recordAt // of records whose producer was told where they are
	group    map[value]bool     // what the group has read
	answered map[int32]int64    // bookmarks that were answered for
	told     map[string]int64   // node and partition -> the bookmark that it told last
	counts   progress
	wrong    map[string]int
	examples []string
}

// queued is a message of a queue; every one has another id.
type queued struct{ queue, id string }

type recordAt struct {
	topic     string
	partition int32
	offset    int64
}

// value stands for the value of a record: how it begins, and a sum of all of it.
type value struct {
	begins string
	sum    uint64
}

func valueOf(b []byte) value { return value{string(b[:min(len(b), 24)]), xxhash.Sum64(b)} }

// progress shows that all kinds of clients were at work.
type progress struct {
	published, confirmed, refused, delivered, again, settled, produced, grouped, bookmarked, looked int
}

// allAhead reports whether every kind of client has done something since q.
func (p progress) allAhead(q progress) bool {
	return p.confirmed > q.confirmed && p.delivered > q.delivered && p.settled > q.settled &&
		p.produced > q.produced && p.grouped > q.grouped && p.bookmarked > q.bookmarked
}

// fate is what became of a message.
type fate struct {
	confirmed, acked       bool
	delivered              int
	unmarked               int       // deliveries without the mark that it may have been delivered before
	settled                int       // acknowledgements that a later reply on the same channel covered
	settledAt              time.Time // the first
	deliveredIn, settledIn int       // the latest life of each; always 0 in a cluster
	trail                  []event
}

// event is for who looks for the cause of what went wrong.
type event struct {
	at         time.Duration
	node, what string
}

func newLedger() *ledger {
	return &ledger{
		began: time.Now(), messages: map[queued]*fate{}, records: map[recordAt]value{}, values: map[value]recordAt{}, group: map[value]bool{},
		answered: map[int32]int64{}, told: map[string]int64{}, wrong: map[string]int{},
	}
}

// The promises that a broker is held to.
const (
	promiseReal     = "only what was published is delivered"
	promiseKept     = "what was confirmed is delivered, and acknowledged in the end"
	promiseMarked   = "at most one delivery of a message is not marked redelivered"
	promiseSettled  = "a message is settled at most once, and does not come to who asks afterwards"
	promiseOffset   = "an offset has one value for ever, on every node"
	promiseStored   = "an idempotent producer's record is stored once, where the answer says"
	promiseBookmark = "bookmarks do not go back"
	promiseOneClaim = "one claim at most covers an offset"

	// Only a single broker is held to these.
	promiseFirst = "a message that was delivered before is marked redelivered"
	promiseOnce  = "in a drain each message comes once"
)

// fail notes that a promise was broken. The lock is held.
func (l *ledger) fail(promise, format string, args ...any) {
	l.wrong[promise]++
	if l.wrong[promise] <= 4 {
		l.examples = append(l.examples, fmt.Sprintf("after %v: %s: %s", time.Since(l.began).Round(time.Millisecond), promise, fmt.Sprintf(format, args...)))
	}
}

// report tells what was wrong.
func (l *ledger) report(t *testing.T) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for promise, n := range l.wrong {
		t.Errorf("%d times not: %s", n, promise)
	}
	for _, e := range l.examples {
		t.Log(e)
	}
	l.examples, l.wrong = nil, map[string]int{}
}

// broken is fail for a caller that does not hold the lock.
func (l *ledger) broken(promise, format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.fail(promise, format, args...)
}

func (l *ledger) progress() progress {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.counts
}

func (l *ledger) life() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lives
}

func (l *ledger) nextLife() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lives++
}

// note adds to a message's trail. The lock is held.
func (l *ledger) note(f *fate, node, what string) {
	f.trail = append(f.trail, event{time.Since(l.began), node, what})
}

// story tells what is known of a message. The lock is held.
func (l *ledger) story(m queued) string {
	f := l.messages[m]
	if f == nil {
		return m.id + " is unknown"
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s:", m.id)
	for _, e := range f.trail {
		fmt.Fprintf(&b, " %v %s %s;", e.at.Round(time.Millisecond), e.node, e.what)
	}
	return b.String()
}

func (l *ledger) publishing(v *visit, m queued) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f := &fate{}
	l.messages[m] = f
	l.counts.published++
	l.note(f, v.node, "published")
}

func (l *ledger) confirmed(v *visit, m queued, is bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f := l.messages[m]
	if is {
		f.confirmed = true
		l.counts.confirmed++
		l.note(f, v.node, "confirmed")
	} else {
		l.counts.refused++
		l.note(f, v.node, "not confirmed")
	}
}

// delivered notes a delivery, and whether it was marked redelivered.
func (l *ledger) delivered(v *visit, m queued, marked bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f := l.messages[m]
	if f == nil {
		l.fail(promiseReal, "%v came from %s", m, v.node)
		return
	}
	if marked {
		l.note(f, v.node, "delivered, marked")
	} else {
		l.note(f, v.node, "delivered")
		if f.unmarked++; f.unmarked > 1 {
			l.fail(promiseMarked, "%s", l.story(m))
		}
	}
	if v.life < f.deliveredIn || v.life < f.settledIn {
		return // an earlier life sent this delivery, and the client has read it late
	}
	if f.settled > 0 && (l.single || v.dialled.After(f.settledAt)) {
		l.fail(promiseSettled, "it came to a connection made after %v: %s", v.dialled.Sub(l.began), l.story(m))
	}
	if f.delivered > 0 {
		l.counts.again++
		if l.single && !marked {
			l.fail(promiseFirst, "%s", l.story(m))
		}
	}
	f.deliveredIn = v.life
	f.delivered++
	l.counts.delivered++
}

// acking notes messages whose acknowledgement is about to be sent.
func (l *ledger) acking(v *visit, ms []queued) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range ms {
		if f := l.messages[m]; f != nil {
			f.acked = true
			l.note(f, v.node, "acknowledging")
		}
	}
}

// settled notes that a reply came behind acknowledgements.
func (l *ledger) settled(v *visit, ms []queued) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range ms {
		f := l.messages[m]
		if f == nil {
			continue
		}
		l.counts.settled++
		l.note(f, v.node, "settled")
		f.settledIn = v.life
		if f.settled++; f.settled > 1 {
			l.fail(promiseSettled, "twice: %s", l.story(m))
		} else {
			f.settledAt = time.Now()
		}
	}
}

func (l *ledger) gaveBack(v *visit, ms []queued) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range ms {
		if f := l.messages[m]; f != nil {
			l.note(f, v.node, "given back")
		}
	}
}

// owed returns the messages of a queue that must come: confirmed, and never acknowledged.
func (l *ledger) owed(queue string) map[queued]bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	ms := map[queued]bool{}
	for m, f := range l.messages {
		if f.confirmed && !f.acked && m.queue == queue {
			ms[m] = true
		}
	}
	return ms
}

// never notes messages that should have come to a drain and did not.
func (l *ledger) never(ms map[queued]bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for m := range ms {
		l.fail(promiseKept, "%s", l.story(m))
	}
}

// allCame sees that everything that was confirmed came to somebody.
func (l *ledger) allCame() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for m, f := range l.messages {
		if f.confirmed && f.delivered == 0 {
			l.fail(promiseKept, "%s", l.story(m))
		}
	}
}

// produced notes where a producer was told that its record is.
func (l *ledger) produced(at recordAt, v value) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.values[v] = at
	l.see(at, v, "the producer")
	l.counts.produced++
}

// seen notes a record that was read.
func (l *ledger) seen(at recordAt, v value, by string, byGroup bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.see(at, v, by)
	if byGroup {
		l.group[v] = true
		l.counts.grouped++
	}
}

func (l *ledger) see(at recordAt, v value, by string) {
	if old, has := l.records[at]; has && old != v {
		l.fail(promiseOffset, "%v was %q and %s says it is %q", at, old.begins, by, v.begins)
	}
	l.records[at] = v
}

// unread returns how the produced records begin that the group has not read.
func (l *ledger) unread() (begins []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for v := range l.values {
		if !l.group[v] {
			begins = append(begins, v.begins)
		}
	}
	slices.Sort(begins)
	return begins
}

// bookmarked notes a bookmark that was answered for.
func (l *ledger) bookmarked(partition int32, offset int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.answered[partition] = max(l.answered[partition], offset)
	l.counts.bookmarked++
}

// bookmarks returns the offsets whose commits were answered.
func (l *ledger) bookmarks() map[int32]int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.answered)
}

// looked notes the bookmark that a node tells. One node never tells less than before; and when
// last, it tells no less than was answered for.
func (l *ledger) looked(node string, partition int32, offset int64, last bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counts.looked++
	key := fmt.Sprint(node, "/", partition)
	if was := l.told[key]; offset < was {
		l.fail(promiseBookmark, "%s said %d for partition %d and now says %d", node, was, partition, offset)
	}
	l.told[key] = offset
	if a := l.answered[partition]; last && offset < a {
		l.fail(promiseBookmark, "%s says %d for partition %d, and %d was answered for", node, offset, partition, a)
	}
}

// holds compares the records of a topic that one node has with what producers were told.
func (l *ledger) holds(node string, all []*kgo.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	times := map[value]int{}
	for _, rec := range all {
		v := valueOf(rec.Value)
		l.see(recordAt{rec.Topic, rec.Partition, rec.Offset}, v, node)
		times[v]++
	}
	for v, at := range l.values {
		if n := times[v]; n != 1 {
			l.fail(promiseStored, "%s has record %s, which was answered to be at %v, %d times", node, v.begins, at, n)
		}
	}
	for v, n := range times {
		if n > 1 {
			l.fail(promiseStored, "%s has record %s %d times", node, v.begins, n)
		}
	}
}
