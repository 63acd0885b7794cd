package upgrade

import (
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// mixed is an order whose oldest follower has a revision.
func TestAnBlockerNamesItsCause(t *testing.T) {
	t.Parallel()
	mixed := logtest.New()
	mixed.HasOlder.Store(true)
	for name, c := range map[string]struct {
		options logstore.Options
		want    string
	}{
		"a single node":       {logstore.Options{}, ""},
		"an upgraded cluster": {logstore.Options{Sequencer: logtest.New()}, ""},
		"a pinned node":       {logstore.Options{PinnedRevision: revision.Latest - 1}, "storage.pinned_revision is removed"},
		"a pin at the latest": {logstore.Options{PinnedRevision: revision.Latest}, ""},
		"a rolling upgrade":   {logstore.Options{Sequencer: mixed}, "all members of the cluster have joined and are upgraded"},
	} {
		c.options.FS, c.options.Dir = vfs.NewMem(), "log"
		s, err := logstore.Open(c.options)
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		if got, _, _ := strings.Cut(Blocker(s, revision.Latest), ","); got != c.want {
			t.Errorf("%s gets %q, want %q", name, got, c.want)
		}
	}
}
