package segment

import (
	"bytes"
	"fmt"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/polylog-broker/polylog/logstore/bitmap"
)

// ParseBitmap decodes b as a portable 64-bit Roaring bitmap (docs/internals/log-format.md). It
// validates b first, in one pass, because the library trusts its input. A bad count could cause a
// huge allocation, and unsorted values cause wrong results or panics.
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
