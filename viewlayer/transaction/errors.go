package transaction

import (
	"errors"
	"fmt"
)

// These are the reasons for refusing a request. A refused request changes nothing.
var (
	ErrInvalidID = fmt.Errorf("a transactional id must have 1 to %d bytes", idMax)
	ErrTimeout   = errors.New("the transaction timeout is out of range")
	ErrUnknownID = errors.New("the transactional id is unknown, has expired, or belongs to another producer id")
	ErrFenced    = errors.New("the producer is fenced: a newer one has its transactional id, or its transaction timed out")
	ErrRestored  = errors.New("the broker was restored from an earlier state: abort the transaction, and begin a new one")
	ErrState     = errors.New("the request is invalid in the transaction's current state")
	ErrEnding    = errors.New("the previous transaction is still being aborted")
	ErrTooLarge  = fmt.Errorf("a transaction can have at most %d partitions and offsets, and %d MiB of offsets", membersMax, offsetBytesMax>>20)

	ErrNotCoordinator = errors.New("another node coordinates the transactional id")
)

// dependsOnState reports whether a node with more recent state might decide differently.
func dependsOnState(err error) bool {
	return errors.Is(err, ErrUnknownID) || errors.Is(err, ErrFenced) || errors.Is(err, ErrState) ||
		errors.Is(err, ErrEnding) || errors.Is(err, ErrTooLarge) || errors.Is(err, ErrRestored)
}
