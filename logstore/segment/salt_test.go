package segment

import (
	"bytes"
	"testing"

	"github.com/polylog-broker/polylog/logstore/seed"
)

// A spare file that was about to be used has no header, and old entries of any size. The search
// looks behind each candidate, and must come back from there however far that is.
func TestFindSaltComesBackFromBehindALargeEntry(t *testing.T) {
	t.Parallel()
	r := seed.Rand(t)
	for _, size := range []int{100, scanChunk + 1000} {
		for _, erased := range []int{0, 4 << 10} {
			file, at := entriesFile(1<<10,
				make([]byte, erased),
				entry(1, 0, KindTxn, []byte("one"), randomBytes(r, size)),
				bytes.Repeat([]byte{0xff}, 100),
				entry(2, 0, KindTxn, []byte("two"), randomBytes(r, 100)),
				entry(3, 0, KindTxn, []byte("three"), randomBytes(r, 100)))
			salt, found, err := FindSalt(bytes.NewReader(file), int64(len(file)), takeAny)
			must(t, err)
			if _, err := ParseEntry(file[at[3]:], salt); !found || err != nil {
				t.Errorf("an entry of %d bytes behind %d zeros: found %v, %v", size, erased, found, err)
			}
		}
	}
}
