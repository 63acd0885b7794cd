package cluster

import (
	"cmp"
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
	"github.com/polylog-broker/polylog/cluster/internal/roster"
)

// remains is what the replicas of some stopped nodes have of one replicated log.
type remains struct {
	numbering
	// sources visit entries. Where they differ, the first is right: the stores have only committed
	// entries, and Raft prefers the log with the latest term. Entries that only an outdated Raft log
	// has do no harm, because a roster takes them for chunks that have come late.
	sources []func(natsd.Visitor) error
	bodies  []*bodyStore
}

// remainsOf returns nil if no survivor has a replica.
func remainsOf(all ...*Survivor) *remains {
	all = slices.DeleteFunc(slices.Clone(all), func(s *Survivor) bool { return s.replica == nil })
	if len(all) == 0 {
		return nil
	}
	r, terms := &remains{numbering: all[0].replica.numbering}, map[*Survivor]uint64{}
	for _, s := range all {
		r.sources, r.bodies = append(r.sources, s.replica.EachStored), append(r.bodies, s.bodies)
		terms[s] = s.replica.LastTerm()
	}
	slices.SortStableFunc(all, func(a, b *Survivor) int { return cmp.Compare(terms[b], terms[a]) })
	for _, s := range all {
		r.sources = append(r.sources, s.replica.EachLogged)
	}
	return r
}

// stretch is the entries from first to last, which one source has without a gap.
type stretch struct {
	first, last uint64
	source      int
}

// readFrom visits the whole entries that fit, in order from a sequence up to the first gap. It
// returns the last sequence that it has visited, and the highest one in any source.
func (r *remains) readFrom(first uint64, fits func(uint64, *roster.Chunk) bool, visit natsd.Visitor) (reached, highest uint64, err error) {
	read := func(source int, visit natsd.Visitor) error {
		return r.sources[source](func(sequence uint64, message []byte) error {
			c, err := roster.ParseChunk(message)
			if errors.Is(err, roster.ErrBadChunk) {
				return nil // another source may have it whole
			}
			highest = max(highest, sequence)
			if err != nil || !fits(sequence, &c) {
				return err
			}
			return visit(sequence, message)
		})
	}
	var all []stretch // in the order of the sources
	for source := 0; source < len(r.sources) && err == nil; source++ {
		err = read(source, func(sequence uint64, _ []byte) error {
			if i := len(all) - 1; i >= 0 && all[i].source == source && all[i].last+1 == sequence {
				all[i].last++
			} else {
				all = append(all, stretch{sequence, sequence, source})
			}
			return nil
		})
	}
	reached = first - 1
	nextSource := func() int {
		for _, s := range all {
			if s.first <= reached+1 && reached < s.last {
				return s.source
			}
		}
		return -1
	}
	for source := nextSource(); source >= 0 && err == nil; source = nextSource() {
		before := reached
		err = read(source, func(sequence uint64, message []byte) error {
			if sequence != reached+1 || nextSource() != source {
				return nil
			}
			err := visit(sequence, message)
			if err == nil {
				reached++
			}
			return err
		})
		if err == nil && reached == before {
			err = errors.New("a replica changed while it was being read")
		}
	}
	return reached, highest, err
}
