package logstore

import (
	"errors"
	"strconv"
	"testing"
)

func TestALazyWatcherHoldsNoMoreChangesThanThereAreKeys(t *testing.T) {
	t.Parallel()
	s, err := Open(Options{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	const changes = 3 * lazyBacklog
	few, many, eager := s.Watch("few/").Lazy(), s.Watch("many/").Lazy(), s.Watch("few/")
	for i := range changes {
		txn := Txn{Do: []Op{Put("few/only", []byte{1}), Put("many/"+strconv.Itoa(i), []byte{1})}, Wait: Relaxed}
		if _, err := s.Commit(t.Context(), txn); err != nil {
			t.Fatal(err)
		}
	}
	if _, ok, err := few.Poll(); ok || !errors.Is(err, ErrWatchLagged) {
		t.Errorf("the watcher of one key still has changes (%t), and the error %v", ok, err)
	}
	for _, w := range []*Watcher{many, eager} {
		for i := range changes {
			if _, ok, err := w.Poll(); !ok {
				t.Fatalf("the watcher of %s ends after %d changes: %v", w.prefix, i, err)
			}
		}
	}
}
