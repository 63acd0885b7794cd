package keywatch

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func openStore(t *testing.T) (s *logstore.Store, commit func(...logstore.Op)) {
	s, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem(), SegmentBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s, func(ops ...logstore.Op) {
		if _, err := s.Commit(t.Context(), logstore.Txn{Do: ops}); err != nil {
			t.Error(err)
		}
		synctest.Wait()
	}
}

func TestLaggingWatchResyncsAndContinues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, commit := openStore(t)
		commit(logstore.Put("a/old", nil), logstore.Put("b/unrelated", nil))
		ctx, cancel := context.WithCancel(t.Context())
		resume, done := make(chan struct{}), make(chan error, 1)
		var got []string
		go func() {
			done <- Follow(ctx, s, "a/", func() { got = append(got, "resync") }, func(e logstore.Event) {
				got = append(got, e.Key)
				<-resume
			})
		}()
		synctest.Wait()

		commit(logstore.Remove("a/old"))
		for range 20 { // more changes than the store buffers for a watcher
			commit(slices.Repeat([]logstore.Op{logstore.Put("a/busy", nil)}, 1000)...)
		}
		close(resume)
		synctest.Wait()
		commit(logstore.Put("a/after", nil))

		cancel()
		if err := <-done; !errors.Is(err, context.Canceled) {
			t.Errorf("Follow returned %v, want the context's error", err)
		}
		if want := []string{"resync", "a/old", "resync", "a/busy", "a/after"}; !slices.Equal(got, want) {
			t.Errorf("got %d calls, starting with %q, want %q", len(got), got[:min(len(got), 10)], want)
		}
	})
}

func TestNotifyRefreshesUntilTheStoreCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, commit := openStore(t)
		done := make(chan int)
		go func() {
			calls := 0
			Notify(t.Context(), s, "a/", func() { calls++ })
			done <- calls
		}()
		synctest.Wait()
		commit(logstore.Put("a/key", nil))
		s.Close()
		if calls := <-done; calls != 2 {
			t.Errorf("got %d calls, want one at the start and one for the change", calls)
		}
	})
}
