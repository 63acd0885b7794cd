package tier

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/bucketretry"
	"github.com/polylog-broker/polylog/logstore/logging"
	"github.com/polylog-broker/polylog/viewlayer/internal/update"
	"github.com/polylog-broker/polylog/viewlayer/internal/waitlock"
)

var (
	// ErrNotOwner means that this log may read the bucket and must not change it.
	ErrNotOwner = errors.New("this broker does not own the bucket")
	// ErrNoRound means that the leader has not written to the bucket yet.
	ErrNoRound = errors.New("the bucket has no data from this broker yet")

	errOtherBucket = errors.New("this is not the bucket that the broker has used before")
)

// notOwnerPause is how soon a copy checks again whether it has been adopted.
const notOwnerPause = 5 * time.Second

// OwnerOptions are the settings of an Owner. Cluster, Now and Token are required.
type OwnerOptions struct {
	// Cluster is the log's id, which all its copies share. The names of its objects begin with it.
	Cluster string
	// Home describes where the log is served, as words that can follow "in". It is the same on all
	// nodes. A log that appears in another home is a copy, even if the original has not run since.
	Home string
	// Restored is the time of the log's last restore, or zero.
	Restored time.Time
	// Keep is how long an object stays in the bucket after the log stops needing it.
	Keep time.Duration
	// SnapshotInterval is the time between two snapshots, or 0 for none.
	SnapshotInterval time.Duration
	Now              func() time.Time
	Token            func() string // returns a random string
	Logger           *logging.Logger
	// After is time.After. If it is nil, no failed request is repeated.
	After func(time.Duration) <-chan time.Time
}

// Owner decides whether this copy of the log may change the bucket, and does all the deleting. Its
// methods may be called from any goroutine, and on any node.
type Owner struct {
	store  *logstore.Store
	bucket bucket.Bucket
	opts   OwnerOptions
	log    logging.Printer

	rounds   waitlock.Lock // held while the round is compared or changed
	sweeping waitlock.Lock
	swept    bool // this process has begun a round for a sweep; sweeping guards it

	taking   waitlock.Lock // held while snapshots are created or deleted; guards the fields below
	pieces   pieceCache
	unused   map[string]time.Time // when this process first saw a piece that no snapshot uses
	uploaded map[string]bool      // the names of the bucket's pieces that this process has created
	spared   map[uint64]*Snapshot // see sparedSnapshots; nil for a damaged list
	failed   string               // the token of this process's last snapshot that failed
	failedAt time.Time

	kept      keptTotals
	uploading atomic.Int32 // this node's uploads of objects, without merges

	trying waitlock.Lock
	full   atomic.Bool // the bucket has refused a write for lack of space since the last sweep

	mu        sync.Mutex
	trouble   error     // the error of the last check of the bucket's round
	confirmed time.Time // the time of the last check that found this log's round
	sweepErr  error     // the error of the last sweep
	foreign   bool      // the last successful check found another owner
}

// NewOwner returns the Owner for a store that has a bucket. It makes no request.
func NewOwner(store *logstore.Store, opts OwnerOptions) *Owner {
	b := store.Bucket()
	if opts.After != nil {
		b = bucketretry.New(b, opts.After)
	}
	return &Owner{
		store: store, bucket: b, opts: opts, log: logging.To(opts.Logger),
		rounds: waitlock.New(), sweeping: waitlock.New(), taking: waitlock.New(), trying: waitlock.New(),
		uploaded: map[string]bool{},
	}
}

// Confirm reads the bucket's round, and returns the permission to upload if this log wrote that
// round. A log that has never used the bucket becomes its owner. The error matches ErrNotOwner for
// a copy.
func (o *Owner) Confirm(ctx context.Context) (Round, error) {
	r, err := o.withRound(ctx, o.confirm)
	return Round{o.opts.Cluster, r.Sweep}, err
}

// withRound runs a step that compares or changes the round, and notes its outcome. It repeats the
// step if another node has changed the round meanwhile.
func (o *Owner) withRound(ctx context.Context, step func(context.Context) (round, error)) (round, error) {
	if err := o.rounds.LockContext(ctx); err != nil {
		return round{}, err
	}
	defer o.rounds.Unlock()
	var r round
	err := update.Run(ctx, o.store, update.CallerCaughtUp, func() (err error) {
		r, err = step(ctx)
		return err
	})
	o.note(err)
	return r, err
}

func (o *Owner) note(err error) {
	if errors.Is(err, context.Canceled) {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.trouble = err
	switch foreign := errors.Is(err, ErrNotOwner); {
	case foreign && !o.foreign:
		o.log.Errorf("%v. The broker treats the bucket as read-only. If no other copy of this broker is "+
			"running or will run again, make it the owner with 'polylog tier adopt'", err)
		o.foreign = true
	case err == nil:
		o.foreign, o.confirmed = false, o.opts.Now()
	}
}

// compare reads both rounds. m is empty if the bucket has none and this log may write the first.
func (o *Owner) compare(ctx context.Context) (r round, m mark, err error) {
	if AwaitsAdoption(o.store) {
		return r, m, errUnadopted
	}
	m, markErr := o.readMark(ctx)
	absent := errors.Is(markErr, bucket.ErrNotFound) || errors.Is(markErr, bucket.ErrNoBucket)
	if markErr != nil && !absent {
		return r, m, markErr
	}
	if r, err = o.loadRound(); err == nil && !absent && (!r.knows(m) || r.Home != o.opts.Home) {
		// Another node of this cluster may have made a round that this node has not applied yet.
		if err = o.store.CatchUp(ctx); err == nil {
			r, err = o.loadRound()
		}
	}
	switch used := r.Seen || o.store.Count(logstore.ManifestPrefix) > 0; {
	case err != nil:
	case absent && used && errors.Is(markErr, bucket.ErrNoBucket):
		err = markErr
	case absent && used:
		err = fmt.Errorf("%w: it has no object %s; check tier.url, or run 'polylog tier adopt' to switch to this bucket", errOtherBucket, markOf(o.opts.Cluster))
	case !absent && !r.knows(m) && m.Home == o.opts.Home:
		err = fmt.Errorf("%w: it was restored, or another copy of this broker has run since (its "+
			"log lacks the bucket's ownership marker %d, written at %s)",
			ErrNotOwner, m.Number, m.Time.UTC().Format(time.RFC3339))
	case !absent && !r.knows(m):
		err = fmt.Errorf("%w: another copy of this broker, in %s, wrote ownership marker %d at %s", ErrNotOwner, m.Home, m.Number, m.Time.UTC().Format(time.RFC3339))
	case r.stored != nil && r.Home != o.opts.Home:
		err = fmt.Errorf("%w: its log has moved from %s to %s", ErrNotOwner, r.Home, o.opts.Home)
	}
	return r, m, err
}

// confirm returns the log's round, once the bucket has it too.
func (o *Owner) confirm(ctx context.Context) (round, error) {
	r, m, err := o.compare(ctx)
	if err == nil || errors.Is(err, ErrNotOwner) {
		o.storeReplaced(ctx, r, err != nil && o.isReplacedBy(r, m))
	}
	if err == nil && m.Token == "" {
		err = o.initBucket(ctx)
	}
	if err == nil && r.stored == nil {
		r.Home = o.opts.Home
		r, err = o.commitNext(ctx, r, true)
	}
	if err == nil && m.Token != r.Token {
		err = o.writeMark(ctx, r)
	}
	return r, err
}

func (o *Owner) initBucket(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestLimit)
	defer cancel()
	return bucket.Init(ctx, o.bucket)
}

// advance begins a new round, so that no copy that was made earlier can own the bucket.
func (o *Owner) advance(ctx context.Context, sweep bool) (round, error) {
	return o.withRound(ctx, func(ctx context.Context) (round, error) {
		r, err := o.confirm(ctx)
		if err != nil {
			return r, err
		}
		r.Seen, r.Earlier = true, r.Earlier[max(len(r.Earlier)-tokensKept, 0):]
		if r, err = o.commitNext(ctx, r, sweep); err != nil {
			return r, err
		}
		return r, o.writeMark(ctx, r)
	})
}

// OutdateCopies is called after a backup has taken its snapshot. It begins a round that the backup
// does not know. If the bucket cannot be reached now, the next Confirm writes the round.
func (o *Owner) OutdateCopies(ctx context.Context) error {
	for {
		r, err := o.loadRound()
		if err != nil || r.stored == nil {
			return err
		}
		if len(r.Earlier) < tokensMax {
			_, err = o.commitNext(ctx, r, false)
		}
		if err == nil {
			_, err = o.Confirm(ctx)
		}
		if !errors.Is(err, logstore.ErrConflict) {
			return err
		}
	}
}

// Probe returns nil if this node can read a round of its log, or of a copy, in the bucket. It
// changes nothing. The error is ErrNoRound while the leader has not written the first one.
func (o *Owner) Probe(ctx context.Context) error {
	_, err := o.readMark(ctx)
	if errors.Is(err, bucket.ErrNotFound) || errors.Is(err, bucket.ErrNoBucket) {
		if r, _ := o.loadRound(); !r.Seen {
			return ErrNoRound
		}
	}
	return err
}

// Look compares the bucket's round with the log's, and changes neither. It returns nil if this log
// owns the bucket.
func (o *Owner) Look(ctx context.Context) error {
	r, m, err := o.compare(ctx)
	if last := o.Status().Trouble; err == nil && (m.Token == "" || m.Token != r.Token) {
		err = last // the leader knows why it could not write
	}
	if err == nil && m.Token == "" {
		err = ErrNoRound
	}
	o.note(err)
	return err
}
