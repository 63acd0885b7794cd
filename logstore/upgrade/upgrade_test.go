package upgrade

import (
	"errors"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// mixed is an order whose oldest follower has a revision.
type mixed struct {
	*logtest.Order
	lowest int
}

func (m mixed) LowestRevision() int { return m.lowest }

func TestARefusalNamesItsCause(t *testing.T) {
	t.Parallel()
	kind := errors.New("it works once " + Members)
	for name, c := range map[string]struct {
		options logstore.Options
		want    string
	}{
		"a single node":          {logstore.Options{}, ""},
		"an upgraded cluster":    {logstore.Options{Sequencer: mixed{logtest.New(), revision.Latest}}, ""},
		"a downgradable node":    {logstore.Options{Downgradable: true}, "it works once storage.downgradable is off"},
		"a pinned node":          {logstore.Options{PinnedRevision: revision.Latest - 1}, "it works once storage.pinned_revision is removed"},
		"a pin at the latest":    {logstore.Options{PinnedRevision: revision.Latest}, ""},
		"a rolling upgrade":      {logstore.Options{Sequencer: mixed{logtest.New(), OldestPin - 1}}, kind.Error()},
		"a pinned partner":       {logstore.Options{Sequencer: mixed{logtest.New(), revision.Latest - 1}}, kind.Error() + ", and none sets storage.pinned_revision"},
		"a downgradable partner": {logstore.Options{Sequencer: mixed{logtest.New(), revision.First}}, kind.Error() + ", and storage.downgradable is off on each"},
	} {
		c.options.FS, c.options.Dir = vfs.NewMem(), "log"
		s, err := logstore.Open(c.options)
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		err = Check(s, revision.Latest, kind)
		if c.want == "" && err != nil || c.want != "" && (!errors.Is(err, kind) || err.Error() != c.want) {
			t.Errorf("%s gets %v", name, err)
		}
	}
}
