package logstore

import (
	"context"
	"strings"
	"sync"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
)

// watchBacklog is how many changes a watcher may be behind before it is told to start over.
const watchBacklog = 1 << 14

// lazyBacklog is how many changes a lazy watcher may be behind, however few keys it watches.
const lazyBacklog = 256

// Event is one change of the key-value map.
type Event struct {
	Key     string
	Value   []byte // must not be changed; nil when removed
	Removed bool
	Seq     uint64 // the transaction; 0 for a key that existed when the watch began
}

// Watcher sees the changes of all keys with a prefix, in the order in which they took effect. It is
// used by one goroutine; Stop may be called from any.
type Watcher struct {
	s      *Store
	prefix string
	start  []Event // keys that were there at the beginning
	ready  chan struct{}

	mu     sync.Mutex
	events []Event
	err    error
	isLazy bool
}

// Watch returns a Watcher that yields the existing keys with the prefix in sorted order, and then
// every later change, with no gap in between.
func (s *Store) Watch(prefix string) *Watcher {
	w := &Watcher{s: s, prefix: prefix, ready: make(chan struct{}, 1)}
	s.mu.Lock()
	view := s.st.KV.Snapshot()
	s.watchers = append(s.watchers, w)
	s.mu.Unlock()
	view.Scan(prefix, func(k string, v []byte) bool {
		w.start = append(w.start, Event{Key: k, Value: v})
		return true
	})
	select {
	case <-s.closing:
		w.end(ErrClosed)
	default:
	}
	return w
}

// Lazy returns w, for a reader that may not poll for a long time. The watcher then drops its
// changes and reports a lag as soon as it is cheaper to read all keys again.
func (w *Watcher) Lazy() *Watcher {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isLazy = true
	return w
}

// Next waits for the next change. It returns ErrWatchLagged when the watcher was too slow and some
// are lost, ErrClosed when the store is closed or the watcher stopped, or the context's error.
func (w *Watcher) Next(ctx context.Context) (Event, error) {
	for {
		if e, ok, err := w.Poll(); ok || err != nil {
			return e, err
		}
		select {
		case <-w.ready:
		case <-ctx.Done():
			return Event{}, ctx.Err()
		}
	}
}

// Poll is Next without the wait: ok is false if no change is pending.
func (w *Watcher) Poll() (e Event, ok bool, err error) {
	if len(w.start) > 0 {
		e, w.start = w.start[0], w.start[1:]
		if len(w.start) == 0 {
			w.start = nil // an empty slice would keep all initial keys in memory
		}
		return e, true, nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.events) == 0 {
		return Event{}, false, w.err
	}
	e, w.events[0] = w.events[0], Event{}
	w.events = w.events[1:]
	return e, true, nil
}

func (w *Watcher) Stop() {
	w.s.mu.Lock()
	defer w.s.mu.Unlock()
	w.s.dropWatcher(w)
	w.end(ErrClosed)
}

// end makes Next return err after the events that are waiting.
func (w *Watcher) end(err error) {
	w.mu.Lock()
	if w.err == nil {
		w.err = err
	}
	w.mu.Unlock()
	w.wake()
}

func (w *Watcher) wake() {
	select {
	case w.ready <- struct{}{}:
	default:
	}
}

// add queues an event and reports false when the watcher is too far behind. The caller holds the
// store's lock.
func (w *Watcher) add(e Event) bool {
	w.mu.Lock()
	ok := len(w.events) < watchBacklog
	if n := len(w.events); ok && w.isLazy && n > 0 && n%lazyBacklog == 0 {
		ok = n <= countKeys(w.s, w.prefix)
	}
	if ok {
		w.events = append(w.events, e)
	} else {
		w.events, w.err = nil, ErrWatchLagged
	}
	w.mu.Unlock()
	w.wake()
	return ok
}

// dropWatcher forgets a watcher. The caller holds the store's lock.
func (s *Store) dropWatcher(w *Watcher) {
	for i := range s.watchers {
		if s.watchers[i] == w {
			s.watchers = append(s.watchers[:i:i], s.watchers[i+1:]...)
			return
		}
	}
}

// notifyWatchers delivers a transaction's key changes. The caller holds the store's lock.
func (s *Store) notifyWatchers(seq uint64, t *Txn, out *machine.Outcome) {
	if len(s.watchers) == 0 {
		return
	}
	creates := 0
	for i := range t.Do {
		o := t.change(i)
		e := Event{Key: o.Key, Seq: seq}
		switch o.Kind {
		case machine.OpPut:
		case machine.OpRemove:
			e.Removed = true
		case machine.OpCreateShard:
			e.Value = ShardValue(out.Shards[creates])
			creates++
		default:
			continue
		}
		for _, w := range s.watchers {
			if !strings.HasPrefix(e.Key, w.prefix) {
				continue
			}
			if o.Kind == machine.OpPut && e.Value == nil {
				e.Value = append([]byte{}, o.Value...) // the committer may reuse its memory
			}
			if !w.add(e) {
				s.dropWatcher(w)
			}
		}
	}
}

func (s *Store) closeWatchers() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.watchers {
		w.end(ErrClosed)
	}
	s.watchers = nil
}
