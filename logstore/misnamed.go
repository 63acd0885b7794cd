package logstore

import (
	"cmp"
	"fmt"
	"slices"
)

// sortByHeader sorts segment files by the id in their headers, ignoring their names. Misnamed
// duplicates, such as manual copies, are returned separately.
func sortByHeader(found []*foundSegment) (sorted, copies []*foundSegment) {
	for _, g := range found {
		if g.misnamed && slices.ContainsFunc(found, g.isDuplicateOf) {
			copies = append(copies, g)
		} else {
			sorted = append(sorted, g)
		}
	}
	slices.SortStableFunc(sorted, func(a, b *foundSegment) int { return cmp.Compare(a.header.ID, b.header.ID) })
	return sorted, copies
}

// isDuplicateOf reports whether o holds the same segment as g and should be preferred.
func (g *foundSegment) isDuplicateOf(o *foundSegment) bool {
	switch {
	case o == g || o.header.ID != g.header.ID || o.headErr != nil && !o.misnamed:
		return false
	case !o.misnamed:
		return true
	case o.header.Generation != g.header.Generation:
		return o.header.Generation > g.header.Generation
	}
	return o.name < g.name
}

// placeMisnamed sorts misnamed segment files into place and removes duplicates. rewriteGood later
// corrects their names.
func (r *recovery) placeMisnamed() error {
	var copies []*foundSegment
	r.found, copies = sortByHeader(r.found)
	for _, g := range copies {
		r.Damage = append(r.Damage, Damage{g.name, 0, g.size, fmt.Sprintf("%v; another file holds the same segment", g.headErr)})
		if err := r.remove(g.name); err != nil {
			return err
		}
	}
	return nil
}

// guessHeader reconstructs the sequence numbers of a damaged header. lastSeq is the last entry
// before the segment.
func (g *foundSegment) guessHeader(lastSeq uint64) {
	if g.misnamed {
		return
	}
	g.header.PrevSeq = lastSeq
	if g.index != nil && g.header.Generation > 0 {
		g.header.LastSeq = g.index.LastSeq
	}
}
