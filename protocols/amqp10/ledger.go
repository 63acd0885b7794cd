package amqp10

import (
	"cmp"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// unsettled is a message that a link has taken from its queue.
type unsettled struct {
	lease    queue.Lease
	consumer *consumer
}

// ledger numbers a session's deliveries, and has those that wait for the client's outcome. The
// messages of streams and browsers need none, and are not kept.
type ledger struct {
	sent    int64         // deliveries so far; a delivery id is the low half of such a number
	entries []ledgerEntry // ascending; those that were taken have no consumer
	taken   int
}

type ledgerEntry struct {
	number int64
	unsettled
}

// ledgerKept bounds the entries whose memory an empty ledger keeps.
const ledgerKept = 4096

// nextID returns the id of a new delivery.
func (g *ledger) nextID() uint32 {
	g.sent++
	return uint32(g.sent - 1)
}

// enter adds the delivery that got the last id.
func (g *ledger) enter(u unsettled) { g.entries = append(g.entries, ledgerEntry{g.sent - 1, u}) }

// take removes the deliveries with the ids from first to last, and appends them to dst.
func (g *ledger) take(dst []unsettled, first, last uint32) []unsettled {
	from := g.sent - int64(uint32(g.sent)-first)
	to := from + int64(last-first)
	i, _ := slices.BinarySearchFunc(g.entries, from, func(e ledgerEntry, n int64) int { return cmp.Compare(e.number, n) })
	for ; i < len(g.entries) && g.entries[i].number <= to; i++ {
		if g.entries[i].consumer != nil {
			dst = append(dst, g.remove(i))
		}
	}
	g.compact()
	return dst
}

// takeOf removes and returns the deliveries of one link.
func (g *ledger) takeOf(to *consumer) (all []unsettled) {
	for i := 0; i < len(g.entries) && len(all) < to.unsettled; i++ {
		if g.entries[i].consumer == to {
			all = append(all, g.remove(i))
		}
	}
	g.compact()
	return all
}

func (g *ledger) remove(i int) (u unsettled) {
	u, g.entries[i].unsettled = g.entries[i].unsettled, unsettled{}
	g.taken++
	return u
}

// compact drops the taken entries once they are the majority.
func (g *ledger) compact() {
	if 2*g.taken <= len(g.entries) {
		return
	}
	g.entries, g.taken = slices.DeleteFunc(g.entries, func(e ledgerEntry) bool { return e.consumer == nil }), 0
	if len(g.entries) == 0 && cap(g.entries) > ledgerKept {
		g.entries = nil
	}
}
