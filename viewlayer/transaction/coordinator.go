package transaction

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logging"
	"github.com/polylog-broker/polylog/viewlayer/internal/update"
	"github.com/polylog-broker/polylog/viewlayer/producer"
	"github.com/polylog-broker/polylog/viewlayer/topic"
	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

// Options configure a Coordinator. All but the durations, Mine and Logger must be set.
type Options struct {
	Store     *logstore.Store
	Topics    *topic.Catalog
	Producers *producer.Producers
	Now       func() time.Time
	NewID     func() string // returns a unique string
	Logger    *logging.Logger
	// Mine reports whether clients are sent to this node for a transactional id. nil: for every id.
	Mine func(namespace, id string) bool

	TimeoutMax time.Duration // the longest timeout that a producer may ask for; default 15 min
	IDExpiry   time.Duration // how long an unused transactional id is kept; default 7 days
}

// Coordinator serves the requests of transactional producers. All methods may be called from any
// goroutine.
type Coordinator struct {
	opts   Options
	store  *logstore.Store
	log    logging.Printer
	writes atomic.Uint64 // starts at a random number, so that all writes in a cluster differ

	ended    [timedOut + 1]atomic.Int64 // transactions, by outcome
	reported sync.Map                   // the open transactions that were logged, as openTransaction
}

// New returns a Coordinator.
func New(opts Options) *Coordinator {
	opts.TimeoutMax, opts.IDExpiry = cmp.Or(opts.TimeoutMax, 15*time.Minute), cmp.Or(opts.IDExpiry, 7*24*time.Hour)
	c := &Coordinator{opts: opts, store: opts.Store, log: logging.To(opts.Logger)}
	opts.Topics.Quotas().Count[vhostquota.Producers] = c.countProducers
	c.writes.Store(xxhash.Sum64String(opts.NewID()))
	return c
}

// Session is a producer id in one epoch.
type Session struct {
	ProducerID int64
	Epoch      int16
}

// NoSession is the session of a producer that has none yet.
var NoSession = Session{-1, -1}

// Producer is a transactional producer as identified by its request.
type Producer struct {
	Namespace, ID string
	Session
}

// checkMine refuses a request if this node is not the producer's coordinator. Without KIP-890, a
// late request at the former coordinator looks like one of the next transaction. Each attempt
// checks after it has read the state, because a lagging node learns of the new coordinator and of
// the next transaction together.
func (c *Coordinator) checkMine(p Producer) error {
	if c.opts.Mine != nil && !c.opts.Mine(p.Namespace, p.ID) {
		return ErrNotCoordinator
	}
	return nil
}

// errAgain asks retry for another attempt, after one that has made progress.
var errAgain = errors.New("the transaction needs another step; retry")

// retry repeats an attempt after conflicts. In a cluster it catches up before it returns a refusal.
func (c *Coordinator) retry(ctx context.Context, attempt func() error) error {
	return update.Run(ctx, c.store, update.CatchUpToRefuse(dependsOnState), func() error {
		err := attempt()
		if errors.Is(err, errAgain) {
			return logstore.ErrConflict
		}
		return err
	})
}

func (c *Coordinator) now() int64 { return c.opts.Now().UnixMilli() }
