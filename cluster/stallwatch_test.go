package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

// stallWatch notices when the machine holds up this process, or the disk that all nodes of a test
// share. A node rightly refuses writes then, and at no other time.
type stallWatch struct {
	began   atomic.Pointer[time.Time] // of the round that is under way
	stalled atomic.Pointer[time.Time] // when the last slow round ended
}

// machineStall is the duration of a round from which on heartbeats may have been held up too.
const machineStall = quietAfter / 4

func watchStalls(t testing.TB) *stallWatch {
	f, err := os.Create(filepath.Join(t.TempDir(), "probe"))
	if err != nil {
		t.Fatal(err)
	}
	w := &stallWatch{}
	w.began.Store(new(time.Now()))
	w.stalled.Store(new(time.Time))
	var watching sync.WaitGroup
	watching.Go(func() {
		for t.Context().Err() == nil {
			time.Sleep(beatEvery / 5)
			_, err := f.WriteAt([]byte{1}, 0)
			if err := errors.Join(err, f.Sync()); err != nil {
				t.Error(err)
				return
			}
			now := time.Now()
			if now.Sub(*w.began.Load()) >= machineStall {
				w.stalled.Store(&now)
			}
			w.began.Store(&now)
		}
	})
	t.Cleanup(func() {
		watching.Wait()
		f.Close() // nothing reads it
	})
	return w
}

// explainsRefusal reports whether the machine stalls, or has stalled so lately that a node may not
// have recovered.
func (w *stallWatch) explainsRefusal() bool {
	return time.Since(*w.began.Load()) >= machineStall || time.Since(*w.stalled.Load()) < 2*stuckAfter
}

// put writes a key. A refusal fails the test, unless the machine itself has stalled.
func (m *member) put(key string, value []byte) {
	c := m.t
	c.t.Helper()
	if c.stalls == nil {
		c.stalls = watchStalls(c.t)
	}
	txn := logstore.Txn{Do: []logstore.Op{logstore.Put(key, value)}, Wait: logstore.Relaxed}
	c.await(m.name+" takes a write", func() bool {
		_, err := m.n.store.Commit(c.t.Context(), txn)
		_, refused := errors.AsType[*logstore.UnavailableError](err)
		if err != nil && !(refused && c.stalls.explainsRefusal()) {
			c.t.Fatalf("%s does not write %q: %v", m.name, key, err)
		}
		return err == nil
	})
}
