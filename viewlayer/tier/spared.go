package tier

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/internal/pieces"
	"github.com/polylog-broker/polylog/logstore/bucket"
)

// A broker can adopt a bucket that has newer snapshots than its own log. They may be the only copy
// of confirmed messages, so they are not deleted until Keep has passed.

const (
	// sparedMax is how many snapshots one adoption spares. An owner leaves two, and those that it has
	// spared itself, but a replica of its bucket can have thousands.
	sparedMax = 8
	// sparingsMax bounds the adoptions whose snapshots are spared at the same time.
	sparingsMax = 16
)

// sparing protects the snapshots that one adoption found to be newer than the log.
type sparing struct {
	Numbers []uint64  `json:"numbers"` // the newest first
	Until   time.Time `json:"until"`
}

// activeSparings returns the round's sparings that have not expired, the oldest first.
func (r *round) activeSparings(now time.Time) []sparing {
	return slices.DeleteFunc(slices.Clone(r.Sparings), func(s sparing) bool { return len(s.Numbers) == 0 || !now.Before(s.Until) })
}

func (r *round) spares(number uint64, now time.Time) bool {
	return slices.ContainsFunc(r.Sparings, func(s sparing) bool { return now.Before(s.Until) && slices.Contains(s.Numbers, number) })
}

// spareNewer adds to r the snapshots that began after the last one that this log knows.
func (o *Owner) spareNewer(ctx context.Context, r *round) error {
	var state snapshotState
	if _, err := o.load(snapshotKey, &state); err != nil {
		return err
	}
	lists, err := snapshotsIn(ctx, o.bucket, o.opts.Cluster)
	now := o.opts.Now()
	added := sparing{Until: now.Add(o.opts.Keep)}
	for _, e := range lists[:min(len(lists), sparedMax)] {
		if e.number > state.Round && !r.spares(e.number, now) {
			added.Numbers = append(added.Numbers, e.number)
		}
	}
	r.Sparings = append(r.Sparings, added)
	active := r.activeSparings(now)
	r.Sparings = active[max(len(active)-sparingsMax, 0):]
	return err
}

// sparedSnapshots returns the bucket's snapshots that an adoption protects, by number. Lists never
// change, so each is downloaded once.
func (a *attempt) sparedSnapshots(ctx context.Context) (map[uint64]*Snapshot, error) {
	o, spared := a.o, map[uint64]*Snapshot{}
	r, err := o.loadRound()
	if err != nil {
		return nil, err
	}
	for _, e := range a.lists {
		if !r.spares(e.number, o.opts.Now()) {
			continue
		}
		if spared[e.number] = o.spared[e.number]; spared[e.number] != nil {
			continue
		}
		spared[e.number], err = readSnapshot(ctx, o.bucket, e.Entry)
		if err != nil && !errors.Is(err, pieces.ErrCorrupt) && !errors.Is(err, bucket.ErrNotFound) {
			return nil, err
		}
	}
	o.spared = spared
	return spared, nil
}
