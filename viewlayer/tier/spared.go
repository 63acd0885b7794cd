package tier

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/pieces"
)

// A broker can adopt a bucket that has newer snapshots than its own log. They may be the only copy
// of confirmed messages, so they are not deleted until Keep has passed.

const (
	// sparedMax is how many snapshots one adoption protects. An owner leaves two, plus those that it
	// protects itself, but a replica of its bucket can have thousands.
	sparedMax = 8
	// sparingsMax bounds the adoptions whose snapshots are spared at the same time.
	sparingsMax = 16
	// foreignPiecesMax bounds the pieces that wait for their list. Every snapshot lists all pieces,
	// and a replica that copies no deletions can have millions.
	foreignPiecesMax = 10_000
)

// sparing protects the snapshots that were newer than the log at one adoption.
type sparing struct {
	Numbers []uint64 `json:"numbers"` // found by the adoption, the newest first
	// A replica of a bucket can receive more of them later, with After < number <= UpTo.
	After uint64    `json:"after"`
	UpTo  uint64    `json:"up_to"`
	Until time.Time `json:"until"`
}

// newestIn returns the snapshots that s protects, from lists that are sorted newest first.
func (s sparing) newestIn(lists []listEntry) (spared []listEntry) {
	for _, e := range lists {
		if slices.Contains(s.Numbers, e.number) || len(spared) < sparedMax && s.After < e.number && e.number <= s.UpTo {
			spared = append(spared, e)
		}
	}
	return spared
}

// activeSparings returns the round's sparings that have not expired, the oldest first.
func (r *round) activeSparings(now time.Time) []sparing {
	return slices.DeleteFunc(slices.Clone(r.Sparings), func(s sparing) bool { return !now.Before(s.Until) })
}

// spareNewer adds to r the snapshots that began after the last one that this log knows.
func (o *Owner) spareNewer(ctx context.Context, r *round) error {
	var state snapshotState
	if _, err := o.load(snapshotKey, &state); err != nil {
		return err
	}
	lists, err := snapshotsIn(ctx, o.bucket, o.opts.Cluster)
	now := o.opts.Now()
	added := sparing{After: state.Round, UpTo: r.Number, Until: now.Add(o.opts.Keep)}
	for _, e := range added.newestIn(lists) {
		added.Numbers = append(added.Numbers, e.number)
	}
	r.Sparings = r.activeSparings(now)
	if len(r.Sparings) >= sparingsMax { // drop the oldest, preferring one that protects no snapshot
		i := max(slices.IndexFunc(r.Sparings, func(s sparing) bool { return len(s.Numbers) == 0 }), 0)
		r.Sparings = slices.Delete(r.Sparings, i, i+1)
	}
	r.Sparings = append(r.Sparings, added)
	return err
}

// sparedSnapshots returns the bucket's snapshots that an adoption protects, by number. Lists never
// change, so each is downloaded once.
func (a *attempt) sparedSnapshots(ctx context.Context, sparings []sparing) (_ map[uint64]*Snapshot, err error) {
	o, spared := a.o, map[uint64]*Snapshot{}
	for _, s := range sparings {
		for _, e := range s.newestIn(a.lists) {
			known, isKnown := o.spared[e.number]
			spared[e.number] = known
			if known != nil {
				continue
			}
			spared[e.number], err = readSnapshot(ctx, o.bucket, e.Entry)
			if err != nil && !errors.Is(err, pieces.ErrCorrupt) && !errors.Is(err, bucket.ErrNotFound) {
				return nil, err
			}
			if !isKnown && !slices.Contains(s.Numbers, e.number) {
				a.reportLate(e.number, spared[e.number], s.Until)
			}
		}
	}
	o.spared = spared
	return spared, nil
}

// reportLate warns of a snapshot that has arrived after the adoption. s is nil if it is unreadable.
func (a *attempt) reportLate(number uint64, s *Snapshot, until time.Time) {
	warning := sparedWarning(number, until)
	if s == nil {
		warning += ". Its list is unreadable now; if it stays so, restore it from the bucket that this one replicates"
	} else if !s.allPieces(a.isListed) {
		warning += ". It is incomplete now; if it stays so, restore it from the bucket that this one replicates"
	}
	a.o.log.Warnf("%s", warning)
}

// withoutForeign returns the pieces that this process has uploaded. The others may belong to a
// former owner's snapshot whose list has not yet reached this replica.
func (o *Owner) withoutForeign(names []string) []string {
	own := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !o.uploaded[name] })
	if len(names)-len(own) > foreignPiecesMax {
		return names
	}
	return own
}

func sparedWarning(number uint64, until time.Time) string {
	return fmt.Sprintf("snapshot %d in the bucket is newer than the data that this broker started from. It is kept until %s; "+
		"to rescue its messages, run 'polylog tier restore -snapshot %[1]d DIR'", number, until.UTC().Format(time.RFC3339))
}
