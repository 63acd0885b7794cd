package amqpconn

import (
	"cmp"
	"container/list"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// Ledger tracks a channel's unacked deliveries and credit. It is safe for concurrent use.
//
// Delivery tags ascend across all consumers and gets of the channel, so the entries are in a sorted
// slice and are found by position. Settled entries in the middle leave holes, which are compacted
// once they are the majority.
type Ledger struct {
	// Holder has the leases of the entries. It belongs to the reader.
	Holder *queue.Holder
	// hasFailed is set by Fail.
	hasFailed atomic.Bool

	mu      sync.Mutex
	nextTag uint64 // starts at 1
	run     []Entry
	head    int // run[head:] is in use
	live    int // number of unsettled entries in run

	most     int  // limit on live plus reserved
	reserved int  // credit reserved for consumers, over all queues
	limit    int  // prefetch of all consumers together (basic.qos with global); 0 means no limit
	used     int  // the used part of limit
	admitted int  // consumers that get credit
	stopped  bool // the client has stopped deliveries with channel.flow
	closed   bool // nothing is delivered any more

	calm sync.Cond // signalled when nothing is reserved

	line        list.List // the consumers that wait for the channel's limits; see credit.go
	rechecking  bool      // recheck is scheduled
	wokenInVain int       // consumers woken by recheck since a consumer last took credit
}

// Entry is one delivered message. consumer is nil if it came from basic.get.
type Entry struct {
	tag      uint64
	lease    queue.Lease
	consumer *Consumer
	settled  bool
}

// Init must be called before any other method. Its argument limits the ledger's size.
func (l *Ledger) Init(most int) {
	l.nextTag, l.most = 1, most
	l.calm.L = &l.mu
}

// Stop stops or resumes deliveries. After a stop has returned, nothing is delivered. It waits for
// the deliveries in progress, as long as the broker is available.
func (l *Ledger) Stop(on bool, available func() error) (err error) {
	l.change(func() {
		l.stopped = on
		for l.stopped && l.reserved > 0 {
			if err = available(); err != nil {
				return
			}
			waitFor(&l.calm, RetryEvery)
		}
	})
	return err
}

// waitFor waits on a condition variable, with a timeout.
func waitFor(c *sync.Cond, d time.Duration) {
	t := time.AfterFunc(d, c.Broadcast)
	c.Wait()
	t.Stop()
}

// Enter assigns tags to messages whose credit was reserved, and returns the first tag. It returns
// false if the channel accepts no more deliveries.
func (l *Ledger) Enter(c *Consumer, ds []queue.Delivery) (first uint64, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		l.unreserve(c, len(ds))
		return 0, false
	}
	first = l.nextTag
	l.nextTag += uint64(len(ds))
	l.reserved -= len(ds)
	l.calm.Signal()
	if !c.NoAck {
		for i := range ds {
			l.run = append(l.run, Entry{tag: first + uint64(i), lease: ds[i].Lease, consumer: c})
		}
		l.live += len(ds)
	}
	l.recheckSoon()
	return first, true
}

// EnterGot assigns a tag to a message from basic.get, which does not count against any prefetch.
func (l *Ledger) EnterGot(lease queue.Lease, noAck bool) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	tag := l.nextTag
	l.nextTag++
	if !noAck {
		l.run = append(l.run, Entry{tag: tag, lease: lease})
		l.live++
	}
	return tag
}

// place returns the index of the entry with this tag, or where it would be.
func (l *Ledger) place(tag uint64) int {
	in := l.run[l.head:]
	if len(in) == 0 || tag < in[0].tag {
		return l.head
	}
	// Tags ascend by at least one, so the difference between the tags bounds the entry's index.
	// Without holes, it is exactly the index.
	guess := len(in)
	if d := tag - in[0].tag; d < uint64(len(in)) {
		if in[d].tag == tag {
			return l.head + int(d)
		}
		guess = int(d)
	}
	return l.head + sort.Search(guess, func(i int) bool { return in[i].tag >= tag })
}

// Take removes the entry of a tag, and appends it to dst. With multiple, it removes all entries up
// to the tag, in order, and tag 0 means all entries. It returns false if the tag is unknown or
// already settled. The entries' credit stays in use until Free.
func (l *Ledger) Take(tag uint64, multiple bool, dst []Entry) ([]Entry, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if tag == 0 && multiple {
		return l.takeUpTo(len(l.run), dst), true
	}
	i := l.place(tag)
	if i >= len(l.run) || l.run[i].tag != tag || l.run[i].settled {
		return dst, false
	}
	if multiple {
		return l.takeUpTo(i+1, dst), true
	}
	dst = append(dst, l.run[i])
	l.run[i] = Entry{tag: tag, settled: true}
	l.live--
	l.tidy()
	return dst, true
}

// TakeAll removes everything.
func (l *Ledger) TakeAll(dst []Entry) []Entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.takeUpTo(len(l.run), dst)
}

func (l *Ledger) takeUpTo(end int, dst []Entry) []Entry {
	for i := l.head; i < end; i++ {
		if !l.run[i].settled {
			dst = append(dst, l.run[i])
			l.live--
		}
		l.run[i] = Entry{}
	}
	l.head = end
	l.tidy()
	return dst
}

// Restore puts back removed entries whose credit was not freed.
func (l *Ledger) Restore(es []Entry) {
	if len(es) == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.run = append(slices.DeleteFunc(l.run[l.head:], func(e Entry) bool { return e.settled }), es...)
	slices.SortFunc(l.run, func(a, b Entry) int { return cmp.Compare(a.tag, b.tag) })
	l.head, l.live = 0, len(l.run)
}

// tidyMin is the length of run below which its holes do not matter.
const tidyMin = 64

// tidy advances the head past settled entries, and compacts the holes if they outnumber the
// entries.
func (l *Ledger) tidy() {
	for l.head < len(l.run) && l.run[l.head].settled {
		l.head++
	}
	if l.live == 0 && cap(l.run) <= 4*tidyMin {
		l.run, l.head = l.run[:0], 0
		return
	}
	if len(l.run) < tidyMin || len(l.run) < 2*l.live {
		return
	}
	kept := l.run[:0]
	if cap(l.run) > 8*(l.live+tidyMin) {
		kept = make([]Entry, 0, 2*l.live+tidyMin)
	}
	for _, e := range l.run[l.head:] {
		if !e.settled {
			kept = append(kept, e)
		}
	}
	if cap(kept) == cap(l.run) {
		clear(l.run[len(kept):])
	}
	l.run, l.head = kept, 0
}

// Close makes the ledger refuse further deliveries.
func (l *Ledger) Close() {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
}

// Unsettled returns how many messages the client has not settled.
func (l *Ledger) Unsettled() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.live
}

// Fail records that the channel is about to close because of a publish that the publisher had
// accepted. The close would have requeued the channel's messages, so acks that follow the publish
// requeue them too.
func (l *Ledger) Fail() { l.hasFailed.Store(true) }

// HasIssued reports whether a tag was ever assigned to a delivery.
func (l *Ledger) HasIssued(tag uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return tag > 0 && tag < l.nextTag
}

// Prefetch returns the limit of all consumers together, or 0.
func (l *Ledger) Prefetch() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.limit
}

// UsedBy returns how much of a consumer's prefetch is reserved or unacknowledged.
func (l *Ledger) UsedBy(c *Consumer) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return c.used
}
