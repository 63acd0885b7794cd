package producer

import "fmt"

// OutOfOrderSequenceError means that a producer's batch does not follow the previous one. Either
// batches are missing, or it is too old to be recognized as a duplicate.
type OutOfOrderSequenceError struct {
	ProducerID int64
	Epoch      int16
	Got, Want  int32
}

func (e *OutOfOrderSequenceError) Error() string {
	return fmt.Sprintf("producer %d, epoch %d: the batch has sequence %d, but %d comes next", e.ProducerID, e.Epoch, e.Got, e.Want)
}

// InvalidEpochError means that a producer was replaced by a higher epoch of the same id.
type InvalidEpochError struct {
	ProducerID int64
	Got, Want  int16
}

func (e *InvalidEpochError) Error() string {
	return fmt.Sprintf("producer %d with epoch %d is fenced by a newer one with epoch %d", e.ProducerID, e.Got, e.Want)
}
