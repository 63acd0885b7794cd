package logstore

import (
	"fmt"
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestShortAndLongScansIgnoreLaterWrites(t *testing.T) {
	t.Parallel()
	s := openMem(t, vfs.NewMem())
	defer mustClose(t, s)
	for n := range shortScan + 3 {
		prefix := fmt.Sprint(n, "/")
		var want, got []string
		for i := range n {
			want = append(want, fmt.Sprintf("%s%02d", prefix, i))
			mustCommit(t, s, Put(want[i], []byte(want[i])))
		}
		s.Scan(prefix, func(key string, value []byte) bool {
			got = append(got, string(value))
			mustCommit(t, s, Remove(want[n-1]), Put(key+"+", nil))
			return true
		})
		if !slices.Equal(got, want) {
			t.Errorf("scanned %q, want %q", got, want)
		}
	}
}
