package cluster

import (
	"slices"
	"sync"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
)

// spans tracks the stream ranges that hold split proposals. After a power loss or a copy, a log may
// end inside such a range and must reread all its pieces, even though this process has already
// assembled them.
type spans struct {
	mu  sync.Mutex
	all []span // ascending
}

type span struct {
	first uint64 // the sequence of the proposal's first piece
	until uint64 // a log that has reached this entry no longer needs the pieces
}

// noteLocalStart updates the first sequence of any incomplete proposal, and records the span that
// this chunk has completed, if any.
func (r *replicatedLog) noteLocalStart(sequence uint64, c *roster.Chunk) {
	localStart := r.roster.FirstPart()
	if was := r.localStart.Load(); was != 0 && was != localStart {
		ended := span{was, r.s.number(sequence, 0)}
		if c.Kind == roster.KindLast {
			ended.until++ // the proposal is applied before the roster update
		}
		r.spans.mu.Lock()
		r.spans.all = append(r.spans.all, ended)
		r.spans.mu.Unlock()
	}
	r.localStart.Store(localStart)
}

// neededFrom returns the first sequence that a log needs if it ends at or after this proposal
// number. It also deletes the spans before that number.
func (r *replicatedLog) neededFrom(number uint64) uint64 {
	need, _ := r.s.split(number)
	if localStart := r.localStart.Load(); localStart != 0 {
		need = min(need, localStart)
	}
	s := &r.spans
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all = slices.DeleteFunc(s.all, func(p span) bool { return p.until <= number }); len(s.all) > 0 {
		need = min(need, s.all[0].first)
	}
	return max(need, 1)
}
