package record

import (
	"bytes"
	"math"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/polylog-broker/polylog/logstore/budget"
)

// DefaultDecompressedLimit limits the decompressed size of a batch. At twice MaxBatchSize, it
// admits every batch built by this package. It also keeps a small compressed request from using
// much more memory than a large one.
const DefaultDecompressedLimit = 2 * MaxBatchSize

// Scratch holds reusable buffers and decoders for compressed batches. The zero value is ready to
// use, but not concurrently. Decompressed records are valid until the Scratch is used again.
type Scratch struct {
	Limit int // maximum decompressed size; 0 means DefaultDecompressedLimit
	// Memory, if set, limits the memory for decompression. Exceeding it returns budget.ErrShort.
	Memory *budget.Reservation

	buf        []byte // room for the records of one batch
	kept       []byte // the records that Filter is about to compress
	in         bytes.Reader
	gzip       *gzip.Reader
	lz4        *lz4.Reader
	zstd       *zstd.Decoder
	compressor compressor
}

// Size returns the bytes of the buffers that the Scratch keeps.
func (s *Scratch) Size() int { return cap(s.buf) + cap(s.kept) }

func (s *Scratch) limit() int {
	if s.Limit <= 0 {
		return DefaultDecompressedLimit
	}
	return min(s.Limit, math.MaxInt32)
}

// maxPooledBuffer is the largest buffer kept in the pool: four times Kafka's default maximum
// message size.
const maxPooledBuffer = 4 << 20

// scratches holds decoders for callers without a Scratch. A decoder is costly to make, some hundred
// kilobytes for zstd.
var scratches = sync.Pool{New: func() any { return new(Scratch) }}

func borrowScratch() *Scratch { return scratches.Get().(*Scratch) }

func (s *Scratch) returnToPool() {
	s.Limit = 0
	if cap(s.buf) > maxPooledBuffer {
		s.buf = nil
	}
	if cap(s.kept) > maxPooledBuffer {
		s.kept = nil
	}
	scratches.Put(s)
}
