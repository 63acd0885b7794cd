package outbox

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
)

// Options configure an Outbox. The zero value has the defaults.
type Options struct {
	// Table names the table of messages, by default "outbox". The relays' leases are in a table
	// with the suffix _relays. Messages for different brokers need different tables. The name
	// may have a schema that exists before it, as in "shop.outbox".
	Table string
}

// Outbox is a table of messages that are to be sent. It is safe for concurrent use.
type Outbox[Tx any] struct {
	db       *DB[Tx]
	table    string
	notifies notifyLimit

	published, sent, refused, givenUp, outages, removed atomic.Uint64
}

// New returns an outbox in db. It does not touch the database; see [Outbox.CreateTables].
func New[Tx any](db *DB[Tx], opts Options) (*Outbox[Tx], error) {
	o := &Outbox[Tx]{db: db, table: cmp.Or(opts.Table, "outbox")}
	if err := db.dialect.check(o.table); err != nil {
		return nil, err
	}
	return o, nil
}

const (
	// insertRows keeps a statement below 999 arguments, the lowest limit of any SQLite.
	insertRows = 100
	// insertBytes keeps a statement with several rows far below MySQL's max_allowed_packet.
	insertBytes = 1 << 20
)

// Publish stores messages in tx. They are sent if and only if tx commits. If Publish returns an
// error, the caller must roll tx back.
//
// The messages of a key are sent in the order in which they were published, provided that their
// transactions do not overlap, or lock a common row before they publish.
func (o *Outbox[Tx]) Publish(ctx context.Context, tx Tx, messages ...Message) error {
	headers := make([]string, len(messages))
	for i := range messages {
		err := messages[i].check()
		if err == nil {
			headers[i], err = encodeHeaders(messages[i].allHeaders())
		}
		if err != nil {
			return fmt.Errorf("outbox: message %d cannot be published: %w", i, err)
		}
	}
	o.db.publishes.Add(1)
	for len(messages) > 0 {
		n, size := 1, len(messages[0].Body)+len(headers[0])
		for ; n < min(len(messages), insertRows); n++ {
			if size += len(messages[n].Body) + len(headers[n]); size > insertBytes {
				break
			}
		}
		if err := o.insert(ctx, tx, messages[:n], headers[:n]); err != nil {
			return fmt.Errorf("outbox: publishing: %w", err)
		}
		o.published.Add(uint64(n))
		messages, headers = messages[n:], headers[n:]
	}
	return nil
}

func (o *Outbox[Tx]) insert(ctx context.Context, tx Tx, messages []Message, headers []string) error {
	now := o.db.dialect.now()
	ready := "(" + stateReady + ", 0, " + now + ", ?, ?, ?, ?, ?, ?, ?, ?)"
	delayed := "(" + stateDelayed + ", " + now + " + ?, " + now + ", ?, ?, ?, ?, ?, ?, ?, ?)"
	rows := slices.Repeat([]string{ready}, len(messages))
	args := make([]any, 0, 9*len(messages))
	for i, m := range messages {
		if m.Delay > 0 {
			rows[i] = delayed
			args = append(args, millis(m.Delay)+1) // the database's time is rounded down
		}
		if m.ID == "" {
			m.ID = NewID()
		}
		size := len(m.Body)
		if m.Body == nil {
			size = -1 // not all drivers keep nil and empty apart
		}
		args = append(args, slotOf(cmp.Or(m.Key, m.ID)), size, m.ID, m.Exchange, m.Topic, m.Key, headers[i], m.Body)
	}
	query := "INSERT INTO " + o.table + " (state, due_ms, created_ms, slot, body_size, message_id, exchange_name, " +
		"topic, message_key, headers, body) VALUES " + strings.Join(rows, ", ")
	if o.db.dialect == PostgreSQL && o.notifies.allow() {
		query = "WITH stored AS (" + query + ") SELECT pg_notify('" + o.table + "', '')"
	}
	_, err := o.db.exec(ctx, tx, query, args...)
	return err
}

// Counters say what an Outbox and its relays have done in this process. They only grow.
type Counters struct {
	Published uint64 `json:"published"` // messages stored, also in transactions that rolled back
	Sent      uint64 `json:"sent"`      // messages that the broker confirmed
	Refused   uint64 `json:"refused"`   // attempts that the broker refused
	GivenUp   uint64 `json:"given_up"`  // messages that were given up
	Outages   uint64 `json:"outages"`   // times that a relay failed to reach the broker or the database
	Removed   uint64 `json:"removed"`   // rows that were removed after their retention
}

// Counters returns the current counts, without a query.
func (o *Outbox[Tx]) Counters() Counters {
	return Counters{
		Published: o.published.Load(), Sent: o.sent.Load(), Refused: o.refused.Load(),
		GivenUp: o.givenUp.Load(), Outages: o.outages.Load(), Removed: o.removed.Load(),
	}
}
