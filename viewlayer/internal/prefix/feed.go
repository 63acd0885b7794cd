package prefix

import (
	"errors"

	"github.com/polylog-broker/polylog/logstore"
)

// Feed follows the keys that share a prefix, without a goroutine. It belongs to one goroutine.
type Feed struct {
	watch   func(prefix string) *logstore.Watcher
	prefix  string
	watcher *logstore.Watcher
}

// NewFeed returns a feed that begins with its first Poll.
func NewFeed(s *logstore.Store, prefix string) *Feed { return &Feed{watch: s.Watch, prefix: prefix} }

// NewLazyFeed is like NewFeed, for a caller that may not poll for a long time. The feed restarts
// instead of holding more changes than there are keys.
func NewLazyFeed(s *logstore.Store, prefix string) *Feed {
	return &Feed{watch: func(prefix string) *logstore.Watcher { return s.Watch(prefix).Lazy() }, prefix: prefix}
}

// Poll visits the changes since the last call. The first call, and a call that has missed changes,
// calls restart and then visits all present keys, whose events have the Seq 0.
func (f *Feed) Poll(restart func(), visit func(logstore.Event)) {
	for begun := false; ; {
		if f.watcher == nil {
			f.watcher, begun = f.watch(f.prefix), true
			restart()
		}
		switch e, ok, err := f.watcher.Poll(); {
		case ok:
			visit(e)
		case errors.Is(err, logstore.ErrWatchLagged) && !begun:
			f.watcher = nil
		default:
			return
		}
	}
}

// Stop frees the feed. A later Poll restarts it.
func (f *Feed) Stop() {
	if f.watcher != nil {
		f.watcher.Stop()
		f.watcher = nil
	}
}
