package session

import (
	"cmp"
	"strings"
	"sync"
	"time"
)

// The limits on sessions and retained messages are checked before a transaction, and are not among
// its conditions: a shared counter would make all clients conflict. Concurrent transactions can
// therefore exceed a limit by what they add.

// sessionCount returns the sessions of the whole cluster. Each has an owner key or a due key.
func (v *View) sessionCount() int { return v.store.Count(ownerPrefix) + v.store.Count(duePrefix) }

func (v *View) retainedCount() int { return v.store.Count(retainedPrefix) }

// checkSessions returns ErrSessions if s would add a persistent session beyond the limit. The limit
// on connections bounds the other sessions.
func (s *Session) checkSessions() error {
	_, exists := s.v.store.Get(s.id.key(""))
	if s.persistent && !exists && s.v.sessionCount() >= s.v.opts.Limits.Sessions {
		return ErrSessions
	}
	return nil
}

// checkRetained returns ErrRetained if the transaction would add retained topics beyond the limit.
func (a *appender) checkRetained() error {
	added := 0
	for name, m := range a.retained {
		if _, exists := a.v.store.Get(retainedPrefix + scoped(a.namespace, name)); !exists && len(m.Payload) > 0 {
			added++
		}
	}
	if added > 0 && a.v.retainedCount()+added > a.v.opts.Limits.Retained {
		return ErrRetained
	}
	return nil
}

const (
	retainedPerSweep  = 1024
	retainedPassPause = time.Minute
)

// retainedPass is Sweep's place among the retained messages.
type retainedPass struct {
	mu     sync.Mutex
	from   string // the next name, with its namespace
	resume int64  // Unix ms: the end of the pause between two passes
}

// sweepRetained removes the expired ones among the next retained messages, so that they do not use
// up the limit. It has to read each message, and so waits until half of the limit is used.
func (v *View) sweepRetained() error {
	if 2*v.retainedCount() < v.opts.Limits.Retained {
		return nil
	}
	names := v.nextToSweep()
	errs := make([]error, len(names))
	v.inParallel(len(names), func(i int) { _, errs[i] = v.retained(unscoped(names[i])) })
	return cmp.Or(errs...)
}

func (v *View) nextToSweep() (names []string) {
	p, now := &v.retainedPass, v.now()
	p.mu.Lock()
	defer p.mu.Unlock()
	for now >= p.resume && len(names) < retainedPerSweep {
		key, value, _ := v.store.Seek(retainedPrefix + p.from)
		name, ok := strings.CutPrefix(key, retainedPrefix)
		if !ok {
			p.from, p.resume = "", now+retainedPassPause.Milliseconds()
			break
		}
		names, p.from = append(names, name), name+"\x00"
		if len(value) == 0 {
			break // A large message is read from the disk, so one is enough for a round.
		}
	}
	return names
}
