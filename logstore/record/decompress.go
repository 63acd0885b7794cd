package record

import (
	"errors"
	"io"

	"github.com/klauspost/compress/gzip"
)

// errOverLimit is what the decoders return when the records do not fit in the limit.
var errOverLimit = errors.New("over the limit")

// decompress returns a compressed batch's records in s's buffer, or in a new one if s is nil.
func (b Batch) decompress(s *Scratch) ([]byte, error) {
	if s == nil {
		s = borrowScratch()
		defer s.returnToPool()
		keep := s.buf
		s.buf = nil
		defer func() { s.buf = keep }()
	}
	if s.Memory == nil {
		return b.decompressUpTo(s, s.limit())
	}
	// The size is unknown beforehand, so the limit is raised in steps that Memory admits.
	for limit := max(cap(s.buf), expansionStep*b.Len()+minDecodeBuffer); ; limit *= expansionStep {
		limit = min(limit, s.limit())
		if err := s.Memory.Admit(limit); err != nil {
			return nil, err
		}
		out, err := b.decompressUpTo(s, limit)
		s.Memory.Return(limit - len(out))
		if !errors.Is(err, ErrTooLarge) || limit == s.limit() {
			return out, err
		}
	}
}

// expansionStep exceeds typical compression ratios, so most batches are decompressed only once.
const expansionStep = 8

func (b Batch) decompressUpTo(s *Scratch, limit int) (out []byte, err error) {
	src := b.Payload()
	switch b.Codec() {
	case Gzip:
		out, err = s.gunzip(src, limit)
	case Snappy:
		out, err = unsnappy(s.buf[:0], src, limit)
		s.buf = out
	case LZ4:
		out, err = s.unlz4(src, limit)
	case Zstd:
		out, err = s.unzstd(src, limit)
	case remoteRefCodec:
		return nil, failure(ErrCodec, b.BaseOffset(), "a stub has no records")
	}
	switch {
	case err == nil:
		return out, nil
	case errors.Is(err, errOverLimit):
		return nil, failure(ErrTooLarge, b.BaseOffset(), "%d bytes of %v decompress to more than the limit of %d bytes", len(src), b.Codec(), limit)
	default:
		return nil, failure(ErrMalformed, b.BaseOffset(), "cannot decompress %d bytes as %v: %v", len(src), b.Codec(), err)
	}
}

func (s *Scratch) gunzip(src []byte, limit int) ([]byte, error) {
	if s.gzip == nil {
		s.gzip = new(gzip.Reader)
	}
	s.in.Reset(src)
	defer s.in.Reset(nil)
	if err := s.gzip.Reset(&s.in); err != nil {
		return nil, unexpected(err)
	}
	return s.readAll(s.gzip, len(src), limit)
}

// minDecodeBuffer is the minimum initial size of the decompression buffer.
const minDecodeBuffer = 4 << 10

// readAll fills the buffer from r to its end. The buffer grows as needed, up to the limit.
func (s *Scratch) readAll(r io.Reader, compressed, limit int) ([]byte, error) {
	buf := s.buf[:0]
	if capacity := min(max(minDecodeBuffer, 2*compressed), limit+1); cap(buf) < capacity {
		buf = make([]byte, 0, capacity)
	}
	defer func() { s.buf = buf }()
	for {
		n, err := r.Read(buf[len(buf):cap(buf)])
		buf = buf[:len(buf)+n]
		switch {
		case len(buf) > limit:
			return nil, errOverLimit
		case err == io.EOF:
			return buf, nil
		case err != nil:
			return nil, unexpected(err)
		}
		if len(buf) == cap(buf) { // grow to at most limit+1, so that an overrun is detectable
			grown := make([]byte, len(buf), min(2*cap(buf), limit+1))
			copy(grown, buf)
			buf = grown
		}
	}
}

// unexpected converts io.EOF to io.ErrUnexpectedEOF, so that truncated input is not mistaken for a
// clean end.
func unexpected(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}
