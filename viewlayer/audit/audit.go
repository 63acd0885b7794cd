// Package audit records changes, reads and refusals, with the user behind each.
//
// A front-end attaches its client's Trail to a context. The views record each change where they
// commit it, so an operation has the same event in every protocol, and a repeated declaration has
// none. Events that clients can cause at a high rate are summarized (log.go). The package has no
// clock, and does not format events.
package audit

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/polylog-broker/polylog/logstore"
)

// Actor is the client, or the part of the broker, that has caused an event.
type Actor struct{ User, Address, Protocol string }

// Protocols that several packages name.
const (
	HTTP   = "http"
	Broker = "broker" // Actor.User then names a task of the broker
)

// Outcome says how an operation has ended.
type Outcome string

// The outcomes.
const (
	Success Outcome = "success"
	Refused Outcome = "refused" // wrong credentials, or a missing permission
	Failure Outcome = "failure"
	Unknown Outcome = "unknown" // the operation was interrupted, and may have taken effect
)

// Mode says how far successful events may be summarized.
type Mode int

const (
	// Each logs every event.
	Each Mode = iota
	// Folded counts the repeats of an event, but names every actor and object.
	Folded
	// FoldedWithLast is Folded, and the summary has the details of the last repeat. The details
	// stay in memory until then, so they must be small and must not refer to a client's buffer.
	FoldedWithLast
	// Bounded is Folded, but omits names if there are too many.
	Bounded
)

// Details are encoded as JSON. They must hold no secret and no part of a message.
type Details = map[string]any

// Event is an operation on one object.
type Event struct {
	Actor
	Vhost, Action, Object string
	Outcome               Outcome
	Details               Details
	Mode                  Mode
}

// Trail records the events of one actor. The zero value discards them.
type Trail struct {
	Log *Log
	Actor
	// RecordsRequests is set if the front-end records the failure of an administrative request, and
	// relies on the views to record its success.
	RecordsRequests bool
	// Changed is set when Record records a success. It may be nil.
	Changed *atomic.Bool
}

// ForRequests returns the trail with RecordsRequests set.
func (t Trail) ForRequests() Trail {
	t.RecordsRequests = true
	return t
}

// Add records an event that has its outcome set.
func (t Trail) Add(e Event) {
	if t.Log != nil {
		e.Actor = t.Actor
		t.Log.add(e)
	}
}

// Record records an operation that has returned err. It skips conflicts, which callers retry.
func (t Trail) Record(e Event, err error) {
	e.Outcome = outcomeOf(err)
	if err == nil && t.Changed != nil {
		t.Changed.Store(true)
	}
	if e.Outcome == Failure {
		if t.RecordsRequests || errors.Is(err, logstore.ErrConflict) {
			return
		}
		e.Details = Details{"reason": err.Error()}
	}
	t.Add(e)
}

func outcomeOf(err error) Outcome {
	switch {
	case err == nil:
		return Success
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded), errors.As(err, new(*logstore.UnknownOutcomeError)):
		return Unknown // a client must not hide a change by disconnecting during its commit
	}
	return Failure
}

type contextKey struct{}

// Attach returns a context that records its operations in the trail.
func (t Trail) Attach(ctx context.Context) context.Context {
	return AttachFunc(ctx, func() Trail { return t })
}

// AttachFunc is Attach for a connection whose client has yet to log in.
func AttachFunc(ctx context.Context, trail func() Trail) context.Context {
	return context.WithValue(ctx, contextKey{}, trail)
}

// From returns the trail of a context, or the zero Trail.
func From(ctx context.Context) Trail {
	if trail, ok := ctx.Value(contextKey{}).(func() Trail); ok {
		return trail()
	}
	return Trail{}
}
