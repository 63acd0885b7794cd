package cluster

import (
	"cmp"
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
	"github.com/polylog-broker/polylog/cluster/internal/roster"
)

// remains combines the entries and bodies in the replicas of several stopped nodes.
type remains struct {
	numbering
	// sources lists the entry iterators in order of precedence. Stream stores come first, because
	// they hold only committed entries. Raft logs follow, latest term first. Entries found only in
	// an outdated Raft log are harmless, because the roster treats them as late chunks.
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

type entryRange struct {
	first, last uint64
	source      int
}

// readFrom visits the intact entries in order, up to the first gap, if the callback fits accepts
// them. It returns the last sequence visited, and the highest sequence in any source.
func (r *remains) readFrom(first uint64, fits func(uint64, *roster.Chunk) bool, visit natsd.Visitor) (reached, highest uint64, err error) {
	read := func(source int, visit natsd.Visitor) error {
		return r.sources[source](func(sequence uint64, message []byte) error {
			c, err := roster.ParseChunk(message)
			if errors.Is(err, roster.ErrBadChunk) {
				return nil // another source may have an intact copy
			}
			highest = max(highest, sequence)
			if err != nil || !fits(sequence, &c) {
				return err
			}
			return visit(sequence, message)
		})
	}
	var all []entryRange // in the order of the sources
	for source := 0; source < len(r.sources) && err == nil; source++ {
		err = read(source, func(sequence uint64, _ []byte) error {
			if i := len(all) - 1; i >= 0 && all[i].source == source && all[i].last+1 == sequence {
				all[i].last++
			} else {
				all = append(all, entryRange{sequence, sequence, source})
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
