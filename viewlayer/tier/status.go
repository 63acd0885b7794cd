package tier

import "time"

// Status is what a node knows about its bucket without making a request.
type Status struct {
	Cluster string
	Round   uint64 // 0: the log has never used a bucket
	// Trouble is the error of this node's last check of the bucket's round. NotOwner stays true while
	// the bucket cannot be reached.
	Trouble  error
	NotOwner bool
	// SweepFailure is the error of this node's last sweep.
	SweepFailure error

	Missing     int // objects that the last sweep found missing
	DeadObjects int // objects that wait for deletion

	SnapshotTime  time.Time // the time of the newest snapshot; zero if there is none
	SnapshotBytes int64

	// Spared is a warning if the last adoption has found a newer snapshot that is still kept.
	Spared string
}

// Status reads a few keys, and makes no request.
func (o *Owner) Status() Status {
	s := Status{Cluster: o.opts.Cluster, DeadObjects: o.store.Count(deadPrefix)}
	// The sweep and the snapshots report keys that cannot be read.
	r, _ := o.loadRound()
	var state snapshotState
	_, _ = o.load(snapshotKey, &state)
	_, _ = o.load(missingKey, &s.Missing)
	s.Round, s.SnapshotTime, s.SnapshotBytes = r.Number, state.Time, state.Bytes
	if active := r.activeSparings(o.opts.Now()); len(active) > 0 {
		if last := active[len(active)-1]; len(last.Numbers) > 0 {
			s.Spared = sparedWarning(last.Numbers[0], last.Until)
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	s.Trouble, s.NotOwner, s.SweepFailure = o.trouble, o.foreign, o.sweepErr
	return s
}
