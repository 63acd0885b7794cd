package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logging"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	// The pause between two surveys of all partitions is surveyShare times the last survey's duration,
	// within these bounds. A large catalog thus uses little CPU, and a small one reacts quickly.
	surveyPauseMin = 250 * time.Millisecond
	surveyPauseMax = 30 * time.Second
	surveyShare    = 50
	// restPause replaces surveyPauseMin on a node that neither leads nor merges.
	restPause = time.Second
	// uploadTime is how long uploads continue before the next survey of all partitions.
	uploadTime = 10 * time.Second
	// The pause after a failure doubles within these bounds.
	retryPauseMin = time.Second
	retryPauseMax = 30 * time.Second

	pressureLogEvery = time.Hour
)

// UploaderOptions configure an Uploader.
type UploaderOptions struct {
	Topics   *topic.Catalog
	Defaults topic.Defaults
	// ObjectMin is the size of the smallest object, and above 0.
	ObjectMin int64
	// PackLinger is logstore.Packing.Linger.
	PackLinger time.Duration
	Owner      *Owner
	Now        func() time.Time
	// Members returns all members of the cluster, also those that are offline. It is nil for a
	// single node.
	Members func() []Member
	// Nodes returns the id of this node, and those of all live members. It is nil for a single node.
	Nodes func() (self int32, live []int32)
	// Pressed reports whether a disk nears its alarm, to offload records early. It may be nil.
	Pressed func() bool
	// Spawn runs a function on a goroutine of its own. If it is nil, one upload runs at a time.
	Spawn func(func())
	// Logger receives the log lines. It may be nil.
	Logger *logging.Logger
}

// Uploader moves the records that are past their local retention to the bucket.
type Uploader struct {
	opts  UploaderOptions
	store *logstore.Store
	log   logging.Printer

	waiting atomic.Int64
	failure atomic.Pointer[error]

	// Only Round, Merge and Rest use these.
	clocks         map[logstore.Shard]*topic.ArrivalClock
	leads          bool
	merges         merges
	retryPause     time.Duration
	surveyCost     tick.Cost
	width          int // how many uploads may run at once
	pressed        bool
	loggedPressure time.Time
}

// NewUploader returns an uploader that has not examined any topic yet.
func NewUploader(o UploaderOptions) *Uploader {
	if o.Spawn == nil {
		o.Spawn = func(f func()) { f() }
	}
	if o.Nodes == nil {
		o.Nodes = func() (int32, []int32) { return 0, nil }
	}
	return &Uploader{opts: o, store: o.Topics.Store(), log: logging.To(o.Logger), width: 1}
}

// Waiting returns how many bytes are due and not uploaded. A node that does not lead counts only
// the partitions that it merges.
func (u *Uploader) Waiting() int64 { return u.waiting.Load() }

// Failure returns why the last round has left records waiting, or nil.
func (u *Uploader) Failure() error {
	if err := u.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// Rest forgets the last round.
func (u *Uploader) Rest() {
	u.waiting.Store(0)
	u.failure.Store(nil)
	u.clocks, u.retryPause, u.pressed = nil, 0, false
}

// Round uploads what is due, for some seconds at most, and returns when to call it again. It logs
// its failures, and the pauses after them grow. One goroutine on the leader calls it.
func (u *Uploader) Round(ctx context.Context) (next time.Duration) { return u.round(ctx, true) }

// Merge is called in place of Round while the node does not lead. It uploads only the partitions
// whose packs this node has written.
func (u *Uploader) Merge(ctx context.Context) (next time.Duration) { return u.round(ctx, false) }

func (u *Uploader) round(ctx context.Context, leads bool) (next time.Duration) {
	began := u.opts.Now()
	u.leads = leads
	u.findMerges(ctx)
	if !leads && (u.merges.own == 0 || u.store.Available() != nil) {
		u.Rest()
		return min(max(surveyShare*u.surveyCost.After(u.opts.Now().Sub(began)), restPause), surveyPauseMax)
	}
	due, surveyErr := u.survey(ctx)
	next = min(max(surveyShare*u.surveyCost.After(u.opts.Now().Sub(began)), surveyPauseMin), surveyPauseMax)
	if u.pressed {
		next = max(next/surveyShare, surveyPauseMin)
	}
	if u.pressed && len(due) > 0 && began.Sub(u.loggedPressure) >= pressureLogEvery {
		u.loggedPressure = began
		u.log.Infof("a disk is nearly full, so records are offloaded to the bucket before their local retention ends")
	}
	release := u.loadGroup(ctx, due)
	moved, err := u.upload(ctx, due)
	release()
	if err = cmp.Or(err, surveyErr); err == nil {
		if stuck := u.merges.failure(); stuck != nil {
			u.failure.Store(&stuck)
		} else if u.failure.Swap(nil) != nil {
			u.log.Infof("offloading to the bucket has resumed")
		}
		u.retryPause = 0
	} else if ctx.Err() == nil {
		u.failure.Store(&err)
		u.retryPause = min(max(2*u.retryPause, retryPauseMin), retryPauseMax)
		if !errors.Is(err, ErrNotOwner) { // the Owner has logged that
			u.log.Warnf("cannot offload %d bytes to the bucket, so they stay on local disk: %v", u.Waiting(), err)
		}
		next = u.retryPause
	}
	if moved {
		return 0
	}
	return next
}

// duePartition is a partition with enough records for an object.
type duePartition struct {
	topic      *topic.Topic
	index      int
	before     int64 // the records below this offset are due
	bytes      int64
	least      int64     // the size of its smallest object
	remoteRefs *unmerged // nil unless the upload is a merge

	running int   // uploads in progress
	planned int64 // the expected size of the running uploads
	closed  bool  // no further upload begins in this round
	loaded  int64 // the bytes that were downloaded for this round, and that no upload has taken
}

func (p *duePartition) shard() logstore.Shard { return p.topic.Shards[p.index] }

func (p *duePartition) wrap(err error) error {
	return fmt.Errorf("partition %d of topic '%s': %w", p.index, p.topic.Name, err)
}

// survey finds the partitions that are due. A partition that fails does not hide the others.
func (u *Uploader) survey(ctx context.Context) (due []*duePartition, failed error) {
	topics, err := u.opts.Topics.All()
	if err != nil {
		return nil, err
	}
	u.pressed = u.isPressed()
	clocks, waiting := make(map[logstore.Shard]*topic.ArrivalClock, len(u.clocks)), int64(0)
	for _, t := range topics {
		moves, _ := t.Tiering(u.opts.Defaults)
		if !moves && u.merges.own == 0 {
			continue
		}
		for i, sh := range t.Shards {
			isOwn, remoteRefs := u.leads && moves, u.merges.byShard[sh]
			if remoteRefs != nil {
				isOwn = remoteRefs.isOwn
			}
			if !isOwn {
				continue
			}
			if first, next, err := u.store.Bounds(sh); err != nil || first == next {
				continue // it is empty, or was just deleted
			}
			if clocks[sh] = u.clocks[sh]; clocks[sh] == nil {
				clocks[sh] = &topic.ArrivalClock{}
			}
			p := duePartition{topic: t, index: i, least: u.opts.ObjectMin, remoteRefs: remoteRefs}
			var err error
			if moves {
				err = u.planMove(ctx, &p, clocks[sh])
			}
			if err == nil && remoteRefs != nil {
				err = u.planMerge(ctx, &p)
			}
			if err == nil && p.bytes > 0 {
				due, waiting = append(due, new(p)), waiting+p.bytes
			} else if err != nil && !isOvertaken(err) && failed == nil {
				failed = p.wrap(err)
			}
		}
	}
	u.clocks = clocks
	u.waiting.Store(waiting)
	return due, failed
}

// planMove notes in p which records are past their local retention, and so due for upload.
func (u *Uploader) planMove(ctx context.Context, p *duePartition, clock *topic.ArrivalClock) (err error) {
	sh := p.topic.Shards[p.index]
	if p.before, err = u.opts.Topics.FirstLocal(ctx, p.topic, sh, u.opts.Defaults, clock, u.pressed); err == nil {
		p.bytes, err = u.store.DueBytes(ctx, sh, p.before, p.least)
	}
	return err
}

func (u *Uploader) isPressed() bool { return u.opts.Pressed != nil && u.opts.Pressed() }

// isOvertaken reports whether a concurrent change of the topic, the round or the local start offset
// came first. The next survey sees the change.
func isOvertaken(err error) bool {
	return errors.Is(err, logstore.ErrConflict) || errtype.Is[*logstore.UnknownShardError](err)
}
