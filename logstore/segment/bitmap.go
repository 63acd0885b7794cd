package segment

import (
	"bytes"
	"fmt"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/polylog-broker/polylog/logstore/internal/bitmap"
)

// ParseBitmap reads a set of 64-bit numbers that fills b, in the portable form of roaring bitmaps
// (docs/design/log-format.md). The library believes what it reads: it allocates by a count that may
// be 2^63, and a set out of order answers wrongly or panics later. So the bytes are checked first,
// which takes one pass over them.
func ParseBitmap(b []byte) (*roaring64.Bitmap, error) {
	if err := bitmap.Check(b); err != nil {
		return nil, fmt.Errorf("bitmap of %d bytes: %w", len(b), err)
	}
	set := roaring64.New()
	if n, err := set.ReadFrom(bytes.NewReader(b)); err != nil || n != int64(len(b)) {
		return nil, fmt.Errorf("bitmap of %d bytes: %d were read (%v)", len(b), n, err)
	}
	return set, nil
}
