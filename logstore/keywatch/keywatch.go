// Package keywatch follows the keys under a prefix, and restarts the watch when it falls behind.
package keywatch

import (
	"context"
	"errors"

	"github.com/polylog-broker/polylog/logstore"
)

// Follow calls changed for each existing key under prefix, and then for each change. It returns
// when ctx ends or the store is closed, with the corresponding error.
//
// A watch that falls behind restarts and reports all existing keys again. It cannot report keys
// that were removed in the meantime, so Follow calls resync, unless it is nil, at every start.
// The watch is already active at that point, so changes during resync are not lost.
func Follow(ctx context.Context, s *logstore.Store, prefix string, resync func(), changed func(logstore.Event)) error {
	for {
		w := s.Watch(prefix)
		if resync != nil {
			resync()
		}
		e, err := w.Next(ctx)
		for ; err == nil; e, err = w.Next(ctx) {
			changed(e)
		}
		w.Stop()
		if !errors.Is(err, logstore.ErrWatchLagged) {
			return err
		}
	}
}

// Notify is Follow for callers that read the keys themselves. It calls refresh at the start, and
// whenever a key may have changed.
func Notify(ctx context.Context, s *logstore.Store, prefix string, refresh func()) {
	Follow(ctx, s, prefix, refresh, func(logstore.Event) { refresh() })
}
