package partition

// NextProducerID returns the producer id of the batch that NextBatch would begin. It is -1 if that
// batch has none, and at the end of the piece.
func (r *Reader) NextProducerID() int64 {
	if len(r.pending) == 0 {
		return -1
	}
	return r.pending[0].ProducerID()
}
