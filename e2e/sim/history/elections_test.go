package history

import (
	"bytes"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/cluster"
	"github.com/polylog-broker/polylog/e2e/harness"
)

// aftermath is for how long after a fault's end its node may still be on its way back.
const aftermath = 10 * time.Second

// excuses counts the faults that are under way, or have just ended. It has no lock, because a node
// may be killed while it prints.
type excuses struct{ count atomic.Int64 }

// excuse is called when a fault begins, and its result when that ends.
func (e *excuses) excuse(lasts time.Duration) (end func()) {
	e.count.Add(1)
	return func() { time.AfterFunc(lasts, func() { e.count.Add(-1) }) }
}

func (e *excuses) isExcused() bool { return e.count.Load() > 0 }

// elections counts those that the nodes call. One is needless if no node has failed or lost a link.
type elections struct {
	excuses
	called, needless atomic.Int64
}

func (e *elections) note(line []byte) {
	if bytes.Contains(line, []byte("calls an election")) {
		e.called.Add(1)
		if !e.isExcused() {
			e.needless.Add(1)
		}
	}
}

func (e *elections) String() string {
	if e.called.Load() == 0 {
		return ""
	}
	return fmt.Sprintf(", %d elections (%d needless)", e.called.Load(), e.needless.Load())
}

// checkStays breaks a rule if a sound node prints that the others have declared it gone.
func (w *world) checkStays(b *harness.Broker, line []byte) {
	if bytes.Contains(line, []byte(cluster.ErrGone.Error())) && w.judges(checkGone, w.hurt[b].isExcused()) {
		w.wrong("nodes", "%s is declared gone, although it had no fault", b.Name)
	}
}
