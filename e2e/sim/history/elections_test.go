package history

import (
	"bytes"
	"fmt"
	"sync/atomic"
	"time"
)

// aftermath is for how long after a fault's end its node may still be on its way back.
const aftermath = 10 * time.Second

// elections counts those that the nodes call. One is needless if no node has failed or lost a link.
// It has no lock, because a node may be killed while it prints.
type elections struct{ called, needless, excuses atomic.Int64 }

func (e *elections) note(line []byte) {
	if bytes.Contains(line, []byte("calls an election")) {
		e.called.Add(1)
		if e.excuses.Load() == 0 {
			e.needless.Add(1)
		}
	}
}

// excuse is called when a fault begins, and its result when that ends.
func (e *elections) excuse() (end func()) {
	e.excuses.Add(1)
	return func() { time.AfterFunc(aftermath, func() { e.excuses.Add(-1) }) }
}

func (e *elections) String() string {
	if e.called.Load() == 0 {
		return ""
	}
	return fmt.Sprintf(", %d elections (%d needless)", e.called.Load(), e.needless.Load())
}
