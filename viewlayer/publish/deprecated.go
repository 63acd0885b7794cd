package publish

import (
	"context"
	"errors"

	"github.com/polylog-broker/polylog/logstore"
)

// AdmitAll returns an *OverflowError if a queue is full, or a *SchemaError if a message is invalid.
// The caller must always end the admission.
//
// Deprecated: Use Store with an OnRefusal.
func (g *Gathering) AdmitAll(ctx context.Context) error {
	full, err := g.admit(ctx)
	if err != nil {
		return err
	}
	return g.refusalBy(full)
}

// EndAdmission ends the admission of AdmitAll. Set final if rejected messages will not be retried.
//
// Deprecated: Store ends its admissions itself.
func (g *Gathering) EndAdmission(ctx context.Context, final bool) { g.endAdmission(ctx, final) }

// CommitIDs adds the ids of the admitted messages to a transaction, and passes it to commit.
//
// Deprecated: Use Store with a Plan.Commit.
func (g *Gathering) CommitIDs(ctx context.Context, txn logstore.Txn, commit func(logstore.Txn) error) error {
	return g.commitIDs(ctx, txn, commit)
}

// IsIDRace reports whether CommitIDs has failed because the admission is outdated.
//
// Deprecated: Store retries automatically.
func IsIDRace(err error) bool { return errors.Is(err, errOutdated) }

// CommitOr is Store with a transaction and an OnRefusal.
//
// Deprecated: Use Store.
func (g *Gathering) CommitOr(ctx context.Context, s *logstore.Store, txn logstore.Txn, decide func(refusal error) Choice) error {
	return g.Store(ctx, s, Plan{Txn: txn, OnRefusal: decide})
}

// Refused returns the indexes of the rejected messages.
//
// Deprecated: Use Refusals.
func (g *Gathering) Refused() (numbers []int) {
	for number := range g.Refusals() {
		numbers = append(numbers, number)
	}
	return numbers
}

// Refusal names the queue or topic that has refused the message Refused()[i].
//
// Deprecated: Use Refusals.
func (g *Gathering) Refusal(i int) OverflowError {
	for _, why := range g.Refusals() {
		if i--; i >= 0 {
			continue
		}
		if violation, ok := errors.AsType[*SchemaError](why); ok {
			return OverflowError{violation.Namespace, violation.Topic}
		}
		return *why.(*OverflowError)
	}
	return OverflowError{}
}
