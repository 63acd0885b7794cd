package outbox

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/polylog-broker/polylog/outbox/internal/pause"
)

// RelayOptions configure a relay. A zero field has its default. All relays of a table should have
// the same options.
type RelayOptions[Tx any] struct {
	// MaxAttempts is the number of refusals after which a message is given up, by default 50.
	// Outages of the broker or the database do not count.
	MaxAttempts int

	// ImmediateRetries is the number of refusals that are retried at once, by default 3.
	// A negative number means none.
	ImmediateRetries int

	// The pause before further retries doubles from MinBackoff (1 s) to MaxBackoff (5 min). With
	// all defaults, a message is given up after a little over three hours.
	MinBackoff, MaxBackoff time.Duration

	// OnGiveUp runs inside the transaction that gives a message up, and may publish in it. If it
	// fails or panics, the message is not given up: after a backoff it gets another attempt, and
	// OnGiveUp another call. The relay waits for OnGiveUp, which must return within a minute.
	OnGiveUp func(ctx context.Context, tx Tx, entry Entry) error

	// KeepSent and KeepGivenUp are how long rows stay in the table after they were sent (a day)
	// or given up (15 days).
	KeepSent, KeepGivenUp time.Duration

	// Older rows are removed every CleanInterval (1 min), CleanBatch (1,000) in each transaction.
	// A key whose failing row was deleted by hand goes on within the same interval.
	CleanInterval time.Duration
	CleanBatch    int

	// BatchSize is the number of messages that the relay reads at once, by default 1,000.
	BatchSize int

	// PollInterval is the longest time between two looks at the table, by default 250 ms.
	PollInterval time.Duration

	// Listener lets PostgreSQL wake the relay at each commit. A DB from outboxpgx brings its own.
	Listener Listener

	// Lease is how long the keys of a relay that has died wait for another, by default 15 s.
	Lease time.Duration

	// SendTimeout is how long the relay waits for confirms before it assumes an outage, by default
	// 10 s. It should be shorter than Lease.
	SendTimeout time.Duration

	// Logger gets refusals and outages. The default is slog.Default().
	Logger *slog.Logger
}

// batchMax keeps the statements for a batch within the databases' limits on length and arguments.
const batchMax = 10_000

func (o *RelayOptions[Tx]) fillIn() error {
	if min(o.MaxAttempts, o.CleanBatch, o.BatchSize) < 0 || min(o.MinBackoff, o.MaxBackoff, o.KeepSent,
		o.KeepGivenUp, o.CleanInterval, o.PollInterval, o.Lease, o.SendTimeout) < 0 {
		return errors.New("outbox: relay options other than ImmediateRetries must not be negative")
	}
	if max(o.BatchSize, o.CleanBatch) > batchMax {
		return errors.New("outbox: BatchSize and CleanBatch must not exceed 10,000")
	}
	o.MaxAttempts = cmp.Or(o.MaxAttempts, 50)
	o.ImmediateRetries = max(cmp.Or(o.ImmediateRetries, 3), 0)
	o.MinBackoff = cmp.Or(o.MinBackoff, time.Second)
	o.MaxBackoff = cmp.Or(o.MaxBackoff, max(5*time.Minute, o.MinBackoff))
	o.KeepSent = cmp.Or(o.KeepSent, 24*time.Hour)
	o.KeepGivenUp = cmp.Or(o.KeepGivenUp, 15*24*time.Hour)
	o.CleanInterval = cmp.Or(o.CleanInterval, time.Minute)
	o.CleanBatch = cmp.Or(o.CleanBatch, 1000)
	o.BatchSize = cmp.Or(o.BatchSize, 1000)
	o.PollInterval = cmp.Or(o.PollInterval, 250*time.Millisecond)
	o.Lease = cmp.Or(o.Lease, 15*time.Second)
	o.SendTimeout = cmp.Or(o.SendTimeout, 10*time.Second)
	o.Logger = cmp.Or(o.Logger, slog.Default())
	return nil
}

// backoff returns the pause after a message's latest refusal.
func (o *RelayOptions[Tx]) backoff(refusals int) time.Duration {
	if refusals <= o.ImmediateRetries && refusals < o.MaxAttempts {
		return 0
	}
	return pause.Doubled(o.MinBackoff, o.MaxBackoff, max(refusals-o.ImmediateRetries-1, 0))
}
