package standby

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/pieces"
	"github.com/polylog-broker/polylog/viewlayer/tier"
)

// The bucket may be a replica of the primary's. Objects then arrive late and in any order, so a
// snapshot's list can be deleted before its last piece arrives. If deletions are not replicated,
// the bucket has every snapshot ever taken.

const (
	// incompleteMax bounds the lists that are kept in memory.
	incompleteMax = 16
	// incompleteFor is how long a list is kept while newer snapshots appear.
	incompleteFor = time.Hour
	// consecutiveTries is how many of the newest snapshots are all tried. Beyond them the steps grow,
	// so that the requests grow only logarithmically with the number of snapshots.
	consecutiveTries = 8
)

// incompleteSnapshot is a snapshot whose download failed because the object in the field missing
// did not exist.
type incompleteSnapshot struct {
	*tier.Snapshot
	missing string
}

// candidates returns the snapshots to try, the newest first: some of the listed ones, and those
// that were incomplete before.
func (f *Follower) candidates(listed []tier.Listed) (all []tier.Listed) {
	for number := range f.incomplete {
		all = append(all, tier.Listed{Number: number})
	}
	next := 0
	for i, l := range listed {
		if i < next && i < len(listed)-1 { // the oldest is the most likely to be complete
			continue
		}
		next = i + 1 + i/consecutiveTries
		if _, isKnown := f.incomplete[l.Number]; !isKnown {
			all = append(all, l)
		}
	}
	slices.SortFunc(all, func(a, b tier.Listed) int { return cmp.Compare(b.Number, a.Number) })
	return all
}

// try applies a candidate, or remembers which piece it lacks.
func (f *Follower) try(ctx context.Context, l tier.Listed) (err error) {
	s, isKnown := f.incomplete[l.Number]
	if isKnown { // this check avoids downloading the other pieces again
		_, err = pieces.Get(ctx, f.opts.Bucket, s.missing, make([]byte, 1))
	} else {
		s.Snapshot, err = l.Read(ctx, f.opts.Bucket)
	}
	if err != nil {
		return err
	}
	err = f.apply(ctx, s.Snapshot)
	if failed, is := errors.AsType[*bucket.Error](err); is && errors.Is(err, bucket.ErrNotFound) {
		f.incomplete[l.Number] = incompleteSnapshot{s.Snapshot, failed.Name}
	}
	return err
}

// trimIncomplete forgets the lists that are outdated or too many. It keeps both the oldest, which
// a slow replica completes first, and the newest, in case the oldest are never completed.
func (f *Follower) trimIncomplete() {
	numbers, current := slices.Sorted(maps.Keys(f.incomplete)), f.Current()
	if len(numbers) == 0 {
		return
	}
	newest := f.incomplete[numbers[len(numbers)-1]]
	numbers = slices.DeleteFunc(numbers, func(n uint64) bool {
		return current != nil && n <= current.Number || newest.Time.Sub(f.incomplete[n].Time) > incompleteFor
	})
	if len(numbers) > incompleteMax {
		numbers = slices.Delete(numbers, incompleteMax/2, len(numbers)-incompleteMax/2)
	}
	maps.DeleteFunc(f.incomplete, func(n uint64, _ incompleteSnapshot) bool { return !slices.Contains(numbers, n) })
}
