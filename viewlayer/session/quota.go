package session

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

// The limits on sessions and retained messages are checked before a transaction, and are not among
// its conditions, because a shared counter would make all clients conflict. Concurrent transactions
// can therefore exceed a limit by what they add.

// sessionCount returns the sessions of the whole cluster. Each has an owner key or a due key.
func (v *View) sessionCount() int { return v.store.Count(ownerPrefix) + v.store.Count(duePrefix) }

func (v *View) retainedCount() int { return v.store.Count(retainedPrefix) }

// checkSessions returns ErrSessions if s would add a persistent session beyond the limit. The limit
// on connections bounds the other sessions.
func (s *Session) checkSessions() error {
	if err := s.checkQuota(); err != nil {
		return err
	}
	_, exists := s.v.store.Get(s.id.key(""))
	if s.persistent && !exists && s.v.sessionCount() >= s.v.opts.Limits.Sessions {
		return ErrSessions
	}
	if s.persistent && !exists {
		return s.v.store.Memory().AdmitState(2 * (keyBytes + len(s.id)))
	}
	return nil
}

// checkQuota applies the vhost's quota to a new persistent session. It catches up before it
// refuses, because the client may have just created its session on another node.
func (s *Session) checkQuota() error {
	admit := func() error {
		if raw, _ := s.v.store.Get(s.id.key("")); isPersistent(raw) {
			return nil
		}
		return s.v.topics.Quotas().Of(s.id.namespace()).Admit(vhostquota.Sessions, 1)
	}
	if !s.persistent || admit() == nil {
		return nil
	}
	if err := s.v.store.CatchUp(s.v.ctx); err != nil {
		return err
	}
	return admit()
}

func isPersistent(rawHeader []byte) bool {
	var h header
	return decode(rawHeader, &h) == nil && h.expiry > 0
}

func (v *View) countPersistent(namespace string) (n int64) {
	prefix := sessionPrefix + scoped(namespace, "")
	v.store.Scan(prefix, func(key string, value []byte) bool {
		if _, part, _ := strings.Cut(key[len(prefix):], "\x00"); part == "" && isPersistent(value) {
			n++
		}
		return true
	})
	return n
}

// RetainedBytes returns the size of a namespace's retained messages.
func (v *View) RetainedBytes(ctx context.Context, namespace string) (sum int64) {
	v.store.Scan(retainedPrefix+scoped(namespace, ""), func(key string, value []byte) bool {
		if len(value) > 0 {
			sum += int64(len(value))
		} else if sh, exists := v.largeShard(key[len(retainedPrefix):]); exists {
			size, _ := v.store.LocalSize(ctx, sh) // on error, the shard was just deleted or the store reports damage
			sum += size
		}
		return true
	})
	return sum
}

// clearsRetained reports whether the only packet deletes a retained message. That must be possible
// at the storage quota. Publish splits refused packets until each is in its own call.
func (v *View) clearsRetained(namespace string, packets []Incoming) bool {
	if len(packets) != 1 || !packets[0].Message.Retain || len(packets[0].Message.Payload) > 0 {
		return false
	}
	_, exists := v.store.Get(retainedPrefix + scoped(namespace, string(packets[0].Message.Topic)))
	return exists
}

// checkRetained returns ErrRetained if the transaction would add retained topics beyond the limit.
func (a *appender) checkRetained() error {
	added, bytes := 0, 0
	for name, m := range a.retained {
		if _, exists := a.v.store.Get(retainedPrefix + scoped(a.namespace, name)); !exists && len(m.Payload) > 0 {
			added, bytes = added+1, bytes+keyBytes+len(name)+min(len(m.Payload), 4<<10)
		}
	}
	if added > 0 && a.v.retainedCount()+added > a.v.opts.Limits.Retained {
		return ErrRetained
	}
	if added > 0 {
		return a.v.store.Memory().AdmitState(bytes)
	}
	return nil
}

// These memory estimates are passed to budget.AdmitState.
const (
	keyBytes   = 256      // overhead of a key or a map entry
	levelBytes = 2 * 48   // a level of a filter, in the tries of the session and of the view
	groupBytes = 16 << 10 // the goroutine of a shared subscription
	// A client whose stored subscriptions and will are within these sizes can connect even when the
	// state memory is at its limit.
	resumedBytes, usualWillBytes = 64 << 10, 4 << 10
)

func (sub *subscription) memory(id sessionID) int {
	bytes := 4*keyBytes + 3*(len(id)+len(sub.Filter)) + levelBytes*(1+strings.Count(sub.pattern, "/"))
	if sub.share != "" {
		bytes += groupBytes
	}
	return bytes
}

func (s *Session) admitState(sub *subscription) error {
	return s.v.store.Memory().AdmitState(sub.memory(s.id))
}

const (
	retainedPerSweep  = 1024
	retainedPassPause = time.Minute
)

// retainedPass is Sweep's position among the retained messages.
type retainedPass struct {
	mu     sync.Mutex
	from   string // the next name, with its namespace
	resume int64  // Unix ms: the end of the pause between two passes
}

// sweepRetained removes the expired messages among the next retained ones, so that they do not use
// up the limit. It must read each message, so it runs only once half of the limit is used, or if
// expired messages must be erased.
func (v *View) sweepRetained() error {
	if v.opts.EraseAfter <= 0 && 2*v.retainedCount() < v.opts.Limits.Retained {
		return nil
	}
	names := v.nextToSweep()
	return v.tryInParallel(len(names), func(i int) error {
		_, err := v.retained(unscoped(names[i]))
		return err
	})
}

// retainedPause returns the time between two passes. It leaves most of the erasure deadline for the
// log's cleaner.
func (v *View) retainedPause() time.Duration {
	if v.opts.EraseAfter > 0 {
		return min(v.opts.EraseAfter/6, retainedPassPause)
	}
	return retainedPassPause
}

func (v *View) nextToSweep() (names []string) {
	p, now := &v.retainedPass, v.now()
	p.mu.Lock()
	defer p.mu.Unlock()
	for now >= p.resume && len(names) < retainedPerSweep {
		key, value, _ := v.store.Seek(retainedPrefix + p.from)
		name, ok := strings.CutPrefix(key, retainedPrefix)
		if !ok {
			p.from, p.resume = "", now+v.retainedPause().Milliseconds()
			break
		}
		names, p.from = append(names, name), name+"\x00"
		if len(value) == 0 {
			break // A large message is read from the disk, so one is enough for a round.
		}
	}
	return names
}
