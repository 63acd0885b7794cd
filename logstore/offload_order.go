package logstore

import (
	"context"
	"sync"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
)

// offloads coordinates concurrent Offload calls for a shard. Each call takes the records after the
// previous call's range, and commits after that call.
type offloads struct {
	mu   sync.Mutex // held while a call chooses its records
	last map[Shard]*offloading
}

type offloading struct {
	Range
	bytes      int64
	localStart []byte          // expected value of the local start offset key at commit
	after      <-chan struct{} // closed when the previous call ends; nil if there is none
	ended      chan struct{}
}

// beginOffload chooses the records of the next object. It returns nil if too few are due. Otherwise
// the caller must call endOffload.
func (s *Store) beginOffload(ctx context.Context, sh Shard, how Offload) (_ *offloading, err error) {
	all := &s.offloads
	all.mu.Lock()
	defer all.mu.Unlock()
	o := &offloading{ended: make(chan struct{})}
	o.localStart, _ = s.Get(localStartKey(sh))
	if before := all.last[sh]; before != nil && before.To > parseLocalStart(o.localStart) {
		o.localStart, o.after = []byte(machine.BigEndian(uint64(before.To))), before.ended
	}
	if o.Range, o.bytes, err = s.dueRange(ctx, sh, parseLocalStart(o.localStart), how); err != nil || o.bytes == 0 {
		return nil, err
	}
	if all.last == nil {
		all.last = map[Shard]*offloading{}
	}
	all.last[sh] = o
	return o, nil
}

// awaitTurn waits until the previous Offload call has committed or failed.
func (o *offloading) awaitTurn(ctx context.Context) error {
	if o.after != nil {
		select {
		case <-o.after:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

func (s *Store) endOffload(sh Shard, o *offloading) {
	all := &s.offloads
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.last[sh] == o {
		delete(all.last, sh)
	}
	close(o.ended)
}
