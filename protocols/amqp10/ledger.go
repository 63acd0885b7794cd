package amqp10

import (
	"cmp"
	"iter"
	"slices"
	"sync/atomic"

	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// unsettled is a message that a link has taken from its queue, or has read from its stream.
type unsettled struct {
	lease    queue.Lease // zero for a stream's message
	consumer *consumer
	at       queue.Position // the position of a stream's message
	number   int64          // the delivery's number, once it is in the ledger
}

func (u *unsettled) isStreamed() bool { return u.lease == queue.Lease{} }

// ledger numbers a session's deliveries, and holds those that wait for the client's outcome. A
// browser's messages need no outcome, and are not kept.
type ledger struct {
	sent    int64       // number of deliveries so far; a delivery id is the low 32 bits of such a number
	entries []unsettled // in ascending order; a removed entry keeps only its number
	taken   int
	// streamed counts the messages of streams in all ledgers of the connection.
	streamed *atomic.Int64
	// skipped is the range of stream messages that were not recorded, because too many were unsettled.
	// It is nil if there are none.
	skipped  *numbers
	returned []numbers // deliveries that the broker has requeued; ascending and disjoint
}

// numbers is an inclusive range of delivery numbers.
type numbers struct{ from, to int64 }

func (n numbers) overlaps(other numbers) bool { return n.from <= other.to && other.from <= n.to }

// returnedMax limits the ranges of requeued deliveries. Beyond it, the oldest ranges are merged.
const returnedMax = 256

// ledgerKept bounds the entries whose memory an empty ledger keeps.
const ledgerKept = 4096

func (g *ledger) nextID() uint32 {
	g.sent++
	return uint32(g.sent - 1)
}

// enter records the delivery that got the last id. Unsettled stream messages do not stop their
// link, so a connection's ledgers record them only up to a limit.
func (g *ledger) enter(u unsettled, limit int) {
	u.number = g.sent - 1
	if u.isStreamed() && g.streamed.Add(1) > int64(limit) {
		g.streamed.Add(-1)
		if g.skipped == nil {
			g.skipped = &numbers{from: u.number}
		}
		g.skipped.to = u.number
		return
	}
	g.entries = append(g.entries, u)
}

func (g *ledger) numbersOf(first, last uint32) numbers {
	from := g.sent - int64(uint32(g.sent)-first)
	return numbers{from, from + int64(last-first)}
}

// within yields the indexes of the unsettled deliveries with the ids from first to last.
func (g *ledger) within(first, last uint32) iter.Seq[int] {
	return func(yield func(int) bool) {
		wanted := g.numbersOf(first, last)
		i, _ := slices.BinarySearchFunc(g.entries, wanted.from, func(e unsettled, n int64) int { return cmp.Compare(e.number, n) })
		for ; i < len(g.entries) && g.entries[i].number <= wanted.to; i++ {
			if g.entries[i].consumer != nil && !yield(i) {
				return
			}
		}
	}
}

// take removes the deliveries with the ids from first to last, and appends them to dst.
func (g *ledger) take(dst []unsettled, first, last uint32) []unsettled {
	for i := range g.within(first, last) {
		dst = append(dst, g.remove(i))
	}
	g.compact()
	return dst
}

// leased removes the stream messages from a list, because their outcomes have no effect.
func leased(entries []unsettled) []unsettled {
	return slices.DeleteFunc(entries, func(u unsettled) bool { return u.isStreamed() })
}

// takeOf removes the deliveries of a link that ends, and returns those that must be requeued.
func (g *ledger) takeOf(to *consumer) (all []unsettled) {
	for i := 0; i < len(g.entries) && (len(all) < to.unsettled || to.origin.Streamed); i++ {
		if g.entries[i].consumer == to {
			all = append(all, g.remove(i))
		}
	}
	g.compact()
	all = leased(all)
	g.noteReturned(all)
	return all
}

// returnStreamed removes a link's deliveries from a stream position on, because the link will read
// them again.
func (g *ledger) returnStreamed(to *consumer, from queue.Position) {
	var all []unsettled
	for i, e := range g.entries {
		if e.consumer == to && e.at.Partition == from.Partition && e.at.Offset >= from.Offset {
			all = append(all, g.remove(i))
		}
	}
	g.compact()
	g.noteReturned(all)
}

// noteReturned remembers deliveries that are requeued without an outcome from the client.
func (g *ledger) noteReturned(entries []unsettled) {
	if len(entries) == 0 {
		return
	}
	all := g.returned
	for _, e := range entries {
		all = append(all, numbers{e.number, e.number})
	}
	slices.SortFunc(all, func(a, b numbers) int { return cmp.Compare(a.from, b.from) })
	joined := all[:1]
	for _, r := range all[1:] {
		if last := &joined[len(joined)-1]; r.from <= last.to+1 {
			last.to = max(last.to, r.to)
		} else {
			joined = append(joined, r)
		}
	}
	excess := max(len(joined)-returnedMax, 0)
	joined[excess].from = joined[0].from
	g.returned = slices.Clone(joined[excess:])
}

// hasReturned reports whether one of the deliveries with these ids may have been requeued.
func (g *ledger) hasReturned(first, last uint32) bool {
	return slices.ContainsFunc(g.returned, g.numbersOf(first, last).overlaps)
}

// hasSkipped reports whether one of the deliveries with these ids may never have been recorded.
func (g *ledger) hasSkipped(first, last uint32) bool {
	return g.skipped != nil && g.skipped.overlaps(g.numbersOf(first, last))
}

func (g *ledger) remove(i int) (u unsettled) {
	u = g.entries[i]
	g.entries[i] = unsettled{number: u.number}
	g.taken++
	if u.isStreamed() {
		g.streamed.Add(-1)
	}
	return u
}

// compact drops the removed entries once they are the majority.
func (g *ledger) compact() {
	if 2*g.taken <= len(g.entries) {
		return
	}
	g.entries, g.taken = slices.DeleteFunc(g.entries, func(e unsettled) bool { return e.consumer == nil }), 0
	if len(g.entries) == 0 && cap(g.entries) > ledgerKept {
		g.entries = nil
	}
}
