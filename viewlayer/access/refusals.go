package access

import (
	"sync"
	"time"
)

// refusalsPerSecond bounds the lines that refused clients can put into the log.
const refusalsPerSecond = 10

// refusalLog counts refusals, and logs them at a bounded rate.
type refusalLog struct {
	mu      sync.Mutex
	second  time.Time // when the current second began
	logged  int       // in that second
	omitted int       // since the last line
	total   int64
}

func (l *refusalLog) log(t *Table, format string, args ...any) {
	now := t.opts.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Sub(l.second).Abs() >= time.Second {
		l.second, l.logged = now, 0
	}
	if l.total++; l.logged >= refusalsPerSecond {
		l.omitted++
		return
	}
	if l.logged++; l.omitted > 0 {
		format, args = format+" (%d refusals before this one were not logged)", append(args, l.omitted)
	}
	l.omitted = 0
	t.log.Warnf(format, args...)
}

// LogRefusedLogin logs a failed login, within the same bounded rate as other refusals.
func (t *Table) LogRefusedLogin(name, host string, reason error) {
	t.refusals.log(t, "the login of %s from %s is refused: %s", quote(name), quote(host), quote(reason.Error()))
}

// Refusals returns how many logins and operations this node has refused.
func (t *Table) Refusals() int64 {
	t.refusals.mu.Lock()
	defer t.refusals.mu.Unlock()
	return t.refusals.total
}
