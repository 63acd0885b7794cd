package publish

import (
	"errors"

	"github.com/polylog-broker/polylog/logstore/record"
)

// usualExpansion is the multiple of their size that compressed records are first allowed to expand
// to. A batch that needs more is decompressed again with the full limit.
const usualExpansion = 32

// Validate walks the records of a batch. It decompresses within withMemory, which is told the bytes
// that this may take, so that a crowd of small requests cannot each have the most.
func Validate(b record.Batch, limits record.Limits, withMemory func(bytes int, work func() error) error) error {
	if b.Codec() == record.None {
		return b.Validate(limits)
	}
	limit := min(usualExpansion*b.Len()+64<<10, record.DefaultDecompressedLimit)
	for {
		limits.Decompressed = limit
		// A buffer that grows is in memory beside its predecessor of half the size.
		err := withMemory(limit+limit/2, func() error { return b.Validate(limits) })
		if !errors.Is(err, record.ErrTooLarge) || limit == record.DefaultDecompressedLimit {
			return err
		}
		limit = record.DefaultDecompressedLimit
	}
}
