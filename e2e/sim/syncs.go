package sim

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

// notedSyncs is nil unless ExpectSyncs runs.
var notedSyncs atomic.Pointer[[]string]

// ExpectSyncs tests code that uses real files, whose names no simulated power loss takes. It fails
// the test unless do makes exactly these syncs, in this order. Each is a pattern of path.Match for
// what the sync makes durable: "file: 5 bytes", or "folder: its names".
func ExpectSyncs(t *testing.T, do func() error, want ...string) {
	t.Helper()
	var got []string
	notedSyncs.Store(&got)
	err := do()
	notedSyncs.Store(nil)
	if err != nil || !slices.EqualFunc(want, got, func(pattern, sync string) bool { return must(path.Match(pattern, sync)) }) {
		t.Errorf("the syncs are %q, want %q: %v", got, want, err)
	}
}

func noteSync(fd int) {
	noted := notedSyncs.Load()
	if noted == nil {
		return
	}
	name := must(os.Readlink(fmt.Sprint("/proc/self/fd/", fd)))
	var content []string
	if info := must(os.Stat(name)); !info.IsDir() {
		content = []string{fmt.Sprint(info.Size()), "bytes"}
	} else {
		for _, e := range must(os.ReadDir(name)) {
			content = append(content, e.Name())
		}
	}
	*noted = append(*noted, strings.TrimSpace(path.Base(name)+": "+strings.Join(content, " ")))
}
