package stream

import (
	"context"
	"sync"
)

// Roster tracks a server's connections, to close them all. It is safe for concurrent use.
type Roster[C comparable] struct {
	mu       sync.Mutex
	members  map[C]struct{}
	draining bool
	empty    chan struct{} // closed when the last connection has left during a drain
}

func NewRoster[C comparable]() *Roster[C] {
	return &Roster[C]{members: map[C]struct{}{}, empty: make(chan struct{})}
}

// Enter adds a connection, or reports false if no more are accepted. After true, the caller must
// call Leave.
func (r *Roster[C]) Enter(c C) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.draining {
		return false
	}
	r.members[c] = struct{}{}
	return true
}

// Leave removes a connection.
func (r *Roster[C]) Leave(c C) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.members, c)
	if r.draining && len(r.members) == 0 {
		close(r.empty)
	}
}

// Drain stops admitting connections, calls farewell for each one, and waits until they have left.
// If ctx ends first, it calls cut for the remaining ones, and returns the context's error once they
// have left too. Neither farewell nor cut may block or call the roster.
func (r *Roster[C]) Drain(ctx context.Context, farewell, cut func(C)) error {
	r.mu.Lock()
	if !r.draining {
		r.draining = true
		if len(r.members) == 0 {
			close(r.empty)
		}
	}
	r.each(farewell)
	r.mu.Unlock()
	select {
	case <-r.empty:
		return nil
	case <-ctx.Done():
	}
	r.mu.Lock()
	r.each(cut)
	r.mu.Unlock()
	<-r.empty
	return ctx.Err()
}

// Each calls f for every connection. f must not block or call the roster.
func (r *Roster[C]) Each(f func(C)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.each(f)
}

func (r *Roster[C]) each(f func(C)) {
	for c := range r.members {
		f(c)
	}
}
