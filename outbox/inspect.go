package outbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strconv"
	"time"
)

// State says where a stored message stands.
type State string

// The states of a message.
const (
	Waiting State = "waiting"  // the message is sent as soon as a relay reaches it
	Delayed State = "delayed"  // the message's Delay has not passed
	Failing State = "failing"  // the message was refused, or is next in a key that recovers
	Held    State = "held"     // the message waits behind a failing message of its key
	Sent    State = "sent"     // the broker has confirmed the message
	GivenUp State = "given_up" // the message was refused too often, or an operator gave it up
)

// states is indexed by the values of the column state.
var states = []State{Waiting, Delayed, Failing, Held, Sent, GivenUp}

// Entry is a stored message. Its Delay is not kept, and its Priority and TTL are among its Headers.
type Entry struct {
	Message
	Seq       int64 // the row's number
	State     State
	BodySize  int64
	Attempts  int    // the number of refusals
	LastError string // the reason for the latest refusal
	Created   time.Time

	// Due is when a delayed or failing message is sent next, or when the message was sent or given
	// up. It is zero in the other states, and for a failing message that waits to be given up.
	Due time.Time
}

// ListBodyMax is the number of bytes of each body that [Outbox.List] returns.
const ListBodyMax = 256

// List returns up to limit messages in a state: the latest of those that were sent or given up, and
// otherwise the next to be sent. Bodies are cut after ListBodyMax bytes.
func (o *Outbox[Tx]) List(ctx context.Context, state State, limit int) (entries []Entry, err error) {
	code := -1
	for i := range states {
		if states[i] == state {
			code = i
		}
	}
	if code < 0 || limit < 0 {
		return nil, fmt.Errorf("outbox: cannot list %d messages in the state %q", limit, state)
	}
	order := "due_ms, seq"
	if state == Sent || state == GivenUp {
		order = "due_ms DESC, seq DESC"
	}
	err = o.db.own(ctx, readOnly, func(tx Tx) error {
		entries, err = o.entries(ctx, tx, o.db.dialect.index(o.table+"_due")+" WHERE state = "+strconv.Itoa(code)+
			" ORDER BY "+order+" LIMIT ?", limit)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("outbox: listing messages: %w", err)
	}
	return entries, nil
}

func (o *Outbox[Tx]) entries(ctx context.Context, tx Tx, clauses string, args ...any) (entries []Entry, err error) {
	err = o.db.query(ctx, tx, func(row Row) error {
		var e Entry
		var state, created, due int64
		var headers string
		var lastError sql.NullString
		err := row.Scan(&e.Seq, &state, &created, &due, &e.Attempts, &lastError, &e.ID, &e.Exchange, &e.Topic,
			&e.Key, &headers, &e.BodySize, &e.Body)
		if err != nil {
			return err
		}
		e.State, e.LastError, e.Created = states[state], lastError.String, time.UnixMilli(created)
		if due > 0 {
			e.Due = time.UnixMilli(due)
		}
		e.Body, e.BodySize = storedBody(e.Body, e.BodySize), max(e.BodySize, 0)
		e.Headers, _ = decodeHeaders(headers) // the relay reports damaged headers in LastError
		entries = append(entries, e)
		return nil
	}, "SELECT seq, state, created_ms, due_ms, attempts, last_error, message_id, exchange_name, topic, message_key, "+
		"headers, body_size, substr(body, 1, "+strconv.Itoa(ListBodyMax)+") FROM "+o.table+clauses, args...)
	return entries, err
}

// Backlog counts the messages of all instances that are not sent.
type Backlog struct {
	Waiting int64 `json:"waiting"`
	Delayed int64 `json:"delayed"`
	Failing int64 `json:"failing"`
	Held    int64 `json:"held"`
	GivenUp int64 `json:"given_up"`

	// OldestWaiting is the time since the first waiting message was published, or 0.
	OldestWaiting time.Duration `json:"oldest_waiting_ns"`

	// Overdue is how long the delayed or failing message that is due first has been due, or 0.
	Overdue time.Duration `json:"overdue_ns"`

	// Relays is the number of relays with a lease. A relay that cannot reach the broker has none.
	Relays int64 `json:"relays"`
}

// Backlog queries the table. Its cost grows with the messages that it counts, and not with those
// that were sent.
func (o *Outbox[Tx]) Backlog(ctx context.Context) (Backlog, error) {
	now, from := o.db.dialect.now(), " FROM "+o.table+o.db.dialect.index(o.table+"_due")+" WHERE state = "
	query := "SELECT "
	for _, state := range []string{stateReady, stateDelayed, stateRetrying, stateHeld, stateGivenUp} {
		query += "(SELECT count(*)" + from + state + "), "
	}
	for _, state := range []string{stateDelayed, stateRetrying} {
		query += "COALESCE(" + now + " - (SELECT due_ms" + from + state + " AND due_ms > 0 ORDER BY due_ms, seq LIMIT 1), 0), "
	}
	query += "COALESCE(" + now + " - (SELECT created_ms" + from + stateReady + " ORDER BY due_ms, seq LIMIT 1), 0), " +
		"(SELECT count(*) FROM " + o.table + "_relays WHERE id <> '' AND expires_ms >= " + now + ")"
	var b Backlog
	var delayed, failing, oldest int64
	err := o.db.own(ctx, readOnly, func(tx Tx) error {
		return o.db.query(ctx, tx, func(row Row) error {
			return row.Scan(&b.Waiting, &b.Delayed, &b.Failing, &b.Held, &b.GivenUp, &delayed, &failing, &oldest, &b.Relays)
		}, query)
	})
	if err != nil {
		return Backlog{}, fmt.Errorf("outbox: counting messages: %w", err)
	}
	b.OldestWaiting = time.Duration(max(oldest, 0)) * time.Millisecond
	b.Overdue = time.Duration(max(delayed, failing, 0)) * time.Millisecond
	return b, nil
}

// ErrNotFound is the error of [Outbox.SendAgain] and [Outbox.GiveUp] for a row that is gone or in
// another state.
var ErrNotFound = errors.New("outbox: no failing, given-up or sent message has this number")

// GiveUp has a failing message given up without further attempts, so that its key goes on. A relay
// does that in its next round, and calls OnGiveUp. An attempt that is in flight may still succeed.
// If OnGiveUp fails, the message stays failing.
func (o *Outbox[Tx]) GiveUp(ctx context.Context, seq int64) error {
	err := o.db.own(ctx, backgroundWrite, func(tx Tx) error {
		n, err := o.update(ctx, tx, []int64{seq}, "due_ms = "+dueToGiveUp, "state = "+stateRetrying)
		if err != nil || n > 0 {
			return err
		}
		// MySQL does not count a row that had the value already.
		found, err := column[int64](ctx, o.db, tx, "SELECT seq FROM "+o.table+" WHERE seq = ? AND "+
			unindexed("state = "+stateRetrying), seq)
		if err == nil && len(found) == 0 {
			return errNotFailing{}
		}
		return err
	})
	if err != nil && !errors.Is(err, ErrNotFound) {
		return fmt.Errorf("outbox: giving up: %w", err)
	}
	o.db.Wake()
	return err
}

type errNotFailing struct{}

func (errNotFailing) Error() string { return "outbox: no failing message has this number" }
func (errNotFailing) Unwrap() error { return ErrNotFound }

const startOver = "state = " + stateReady + ", due_ms = 0, attempts = 0"

// SendAgain ends the backoff of a failing message, or gives a message that was given up or sent a
// new set of attempts. The message keeps its id, so an inbox that has handled it drops it. Later
// messages of its key may have been sent before it.
func (o *Outbox[Tx]) SendAgain(ctx context.Context, seq int64) error {
	err := o.db.own(ctx, backgroundWrite, func(tx Tx) error {
		n, err := o.update(ctx, tx, []int64{seq}, startOver, "state IN ("+stateSent+", "+stateGivenUp+")")
		if err == nil && n == 0 {
			n, err = o.update(ctx, tx, []int64{seq}, "due_ms = "+o.db.dialect.now(), "state = "+stateRetrying)
		}
		if err == nil && n == 0 {
			return ErrNotFound
		}
		return err
	})
	if err != nil && !errors.Is(err, ErrNotFound) {
		return fmt.Errorf("outbox: sending again: %w", err)
	}
	o.db.Wake()
	return err
}

// SendGivenUpAgain does what SendAgain does for all messages that are given up now, and returns
// their number, also after an error.
func (o *Outbox[Tx]) SendGivenUpAgain(ctx context.Context) (count int64, err error) {
	var now []int64
	err = o.db.own(ctx, readOnly, func(tx Tx) error {
		now, err = column[int64](ctx, o.db, tx, "SELECT "+o.db.dialect.now())
		return err
	})
	if err == nil {
		// The bound on the time leaves out messages that are given up again meanwhile.
		givenUp := "state = " + stateGivenUp + " AND due_ms <= " + strconv.FormatInt(now[0], 10)
		err = inBatches(ctx, o.db, o.oldest(givenUp), 1000, func(tx Tx, seqs []int64) (int64, error) {
			return o.update(ctx, tx, seqs, startOver, givenUp)
		}, func(n int64) { count += n })
	}
	o.db.Wake()
	if err != nil {
		return count, fmt.Errorf("outbox: sending again: %w", err)
	}
	return count, nil
}
