package logstore

import (
	"errors"
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestParallelUpdatesOfAnUnchangedKeyLoseNothing(t *testing.T) {
	t.Parallel()
	s := openMem(t, vfs.NewMem())
	defer mustClose(t, s)
	w := s.Watch("key")
	const workers, updates = 4, 50
	spawned := 0
	InParallel(func(f func()) { spawned++; go f() }, workers, updates, func(int) {
		for err := ErrConflict; errors.Is(err, ErrConflict); {
			// The key goes from absent to empty, and then grows by a byte with each update.
			read, exists := s.Get("key")
			var value []byte
			if exists {
				value = make([]byte, len(read)+1)
			}
			_, err = s.Commit(t.Context(), Txn{If: []Condition{KeyUnchanged("key", read)}, Do: []Op{Put("key", value)}})
		}
	})
	if spawned != workers {
		t.Errorf("%d goroutines, want %d", spawned, workers)
	}
	for i := range updates {
		if e, ok, err := w.Poll(); !ok || len(e.Value) != i {
			t.Fatalf("change %d: %v, %v, %v", i, e, ok, err)
		}
	}
	if e, ok, err := w.Poll(); ok || err != nil {
		t.Errorf("after the last change: %v, %v, %v", e, ok, err)
	}
	w.Stop()
	if _, _, err := w.Poll(); !errors.Is(err, ErrClosed) {
		t.Errorf("after Stop: %v", err)
	}
}

func TestTryInParallelMakesAllCallsAndReturnsTheFirstError(t *testing.T) {
	t.Parallel()
	results := []error{nil, ErrConflict, nil, ErrClosed, nil}
	called := make([]bool, len(results))
	err := TryInParallel(nil, 2, len(results), func(i int) error {
		called[i] = true
		return results[i]
	})
	if !errors.Is(err, ErrConflict) || slices.Contains(called, false) {
		t.Errorf("the error is %v after the calls %v", err, called)
	}
}
