package publish

import (
	"errors"

	"github.com/polylog-broker/polylog/logstore/record"
)

// usualExpansion is the compression ratio that the first attempt allows for. A batch that needs
// more is decompressed again with the full limit.
const usualExpansion = 32

// Validate checks the records of a batch. It decompresses inside withMemory, which must reserve the
// given bytes. This keeps many small requests from each allocating the maximum.
func Validate(b record.Batch, limits record.Limits, withMemory func(bytes int, work func() error) error) error {
	if b.Codec() == record.None {
		return b.Validate(limits)
	}
	limit := min(usualExpansion*b.Len()+64<<10, record.DefaultDecompressedLimit)
	for {
		bounded := limits // changing limits would move it to the heap, for uncompressed batches too
		bounded.Decompressed = limit
		// While a buffer doubles, the old buffer is still in memory.
		err := withMemory(limit+limit/2, func() error { return b.Validate(bounded) })
		if !errors.Is(err, record.ErrTooLarge) || limit == record.DefaultDecompressedLimit {
			return err
		}
		limit = record.DefaultDecompressedLimit
	}
}
