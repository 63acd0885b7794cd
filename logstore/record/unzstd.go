package record

import (
	"errors"

	"github.com/klauspost/compress/zstd"
)

const (
	// The highest compression ratio is that of a 4-byte RLE block, which decodes to 128 KiB.
	zstdBlockMax = 128 << 10
	zstdRatioMax = zstdBlockMax / 4
	// zstdSlack is padding after the output that lets the decoder copy by words.
	zstdSlack = 16
	// If the output size is unknown, the first buffer is four times the input plus zstdFirstCapacity.
	// Each retry quadruples it, which adds at most a third to the decoding cost.
	zstdFirstCapacity = 64 << 10
)

var errZstdClaim = errors.New("a frame declares an impossibly large decompressed size")

// unzstd decodes into a fixed-size buffer. The output doubles as the window, so a frame's declared
// window size allocates nothing.
func (s *Scratch) unzstd(src []byte, limit int) ([]byte, error) {
	most := min(limit, zstdRatioMax*len(src))
	var frame zstd.Header
	if frame.Decode(src) == nil && frame.HasFCS {
		if frame.FrameContentSize > uint64(limit) {
			return nil, errOverLimit
		}
		if size := int(frame.FrameContentSize); size <= most {
			out, err := s.decodeZstd(src, size+zstdSlack)
			if err == nil && len(out) <= limit {
				return out, nil
			}
			// Damaged, or there are more frames.
		}
	}

	// The decoder's error does not always distinguish a full buffer from corruption. With one spare
	// block of space, the output length does: it exceeds room if the buffer filled up.
	const spare = zstdBlockMax + zstdSlack
	capacity := 4*len(src) + zstdFirstCapacity
	for {
		capacity = min(max(capacity, cap(s.buf)-spare), most)
		out, err := s.decodeZstd(src, capacity+spare)
		switch {
		case err == nil && len(out) <= limit:
			return out, nil
		case err == nil:
			return nil, errOverLimit
		case len(out) <= capacity && !errors.Is(err, zstd.ErrDecoderSizeExceeded):
			return nil, err
		case capacity == limit:
			return nil, errOverLimit
		case capacity == most:
			return nil, errZstdClaim
		}
		capacity *= 4
	}
}

// decodeZstd decodes at most size bytes into the buffer. On error, it also returns the partial
// output.
func (s *Scratch) decodeZstd(src []byte, size int) ([]byte, error) {
	if s.zstd == nil {
		d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecodeAllCapLimit(true))
		if err != nil {
			return nil, err
		}
		s.zstd = d
	}
	if cap(s.buf) < size {
		s.buf = make([]byte, 0, size)
	}
	return s.zstd.DecodeAll(src, s.buf[:0:size])
}
