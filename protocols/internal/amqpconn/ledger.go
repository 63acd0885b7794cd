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

// Ledger is a channel's account of what its client has not acknowledged, and of what it may be
// sent. Delivery tags ascend over all consumers and gets of the channel, so the unacknowledged lie
// in an ordered run and are found by their place; settled ones in the middle of it leave holes,
// which are closed when they are the most of it. Any goroutine may use it.
type Ledger struct {
	// Holder has the leases of the entries. It belongs to the reader.
	Holder *queue.Holder
	// hasFailed is set by Fail.
	hasFailed atomic.Bool

	mu      sync.Mutex
	nextTag uint64 // 1 at first
	run     []Entry
	head    int // run[head:] is in use
	live    int // entries of it that are not settled

	most     int  // live and reserved together may be so many
	reserved int  // set aside for consumers, over all queues
	limit    int  // of all consumers together (basic.qos with global), 0: none
	used     int  // of it
	admitted int  // consumers that get credit
	stopped  bool // by the client's channel.flow
	closed   bool // nothing is delivered any more

	calm sync.Cond // nothing is reserved

	line        list.List // of the consumers that wait for the channel's limits; see credit.go
	rechecking  bool      // recheck is scheduled
	wokenInVain int       // by recheck, since a consumer last took credit
}

// Entry is one delivered message. consumer is nil if it came from basic.get.
type Entry struct {
	tag      uint64
	lease    queue.Lease
	consumer *Consumer
	settled  bool
}

// Init comes before all other methods. The ledger holds at most so many deliveries.
func (l *Ledger) Init(most int) {
	l.nextTag, l.most = 1, most
	l.calm.L = &l.mu
}

// Stop holds deliveries back, or lets them go on. When it has returned after stopping, nothing is
// delivered. It waits for those that are under way, as long as the broker is available.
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

// waitFor waits on a condition, at most for some time.
func waitFor(c *sync.Cond, d time.Duration) {
	t := time.AfterFunc(d, c.Broadcast)
	c.Wait()
	t.Stop()
}

// Enter gives tags to messages for which room was reserved and returns the first. It is false if
// the channel takes no more.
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

// EnterGot gives a tag to a message that was taken with basic.get, which no prefetch counts.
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
	// Tags ascend by at least one, so the entry lies no further than the distance of the tags; without
	// holes it lies exactly there.
	guess := len(in)
	if d := tag - in[0].tag; d < uint64(len(in)) {
		if in[d].tag == tag {
			return l.head + int(d)
		}
		guess = int(d)
	}
	return l.head + sort.Search(guess, func(i int) bool { return in[i].tag >= tag })
}

// Take removes the entry of a tag, or with multiple all up to it (tag 0: all there are), and
// appends them to dst in order. It is false if there is no such entry: the tag is unknown, or
// settled already. Their credit stays used until Free.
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

// Restore puts back entries that were taken and whose credit was not freed.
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

// tidyMin is the length of a run below which its holes do not matter.
const tidyMin = 64

// tidy moves the head over settled entries and closes holes, if there are more of them than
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

// Close makes the ledger take nothing more.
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

// Fail says that the channel is about to close for a publish that the publisher had accepted. The
// close would have requeued the channel's messages, so acks that follow the publish do that too.
func (l *Ledger) Fail() { l.hasFailed.Store(true) }

// HasIssued reports whether a delivery has had the tag.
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
