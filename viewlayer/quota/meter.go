package quota

import (
	"sync/atomic"
	"time"
)

// Meter applies the quotas to one connection. Its methods may be called from any goroutine. Without
// a quota they take no lock and do not read the clock. A nil Meter has no quota.
type Meter struct {
	table     *Table
	user      string
	aliases   aliased // may be nil
	client    *string // nil: quotas of client ids do not apply
	limits    atomic.Pointer[limits]
	reminding atomic.Bool
}

// Meter returns the meter of a connection to which only the quotas of users apply. A nil Table
// returns nil.
func (t *Table) Meter(user string) *Meter {
	if t == nil {
		return nil
	}
	return &Meter{table: t, user: user}
}

// ClientMeter is Meter for a connection with a Kafka client id.
func (t *Table) ClientMeter(user, clientID string) *Meter {
	m := t.Meter(user)
	if m != nil {
		m.client = &clientID
	}
	return m
}

// aliased is a user with several names. HasName is false for a name that may belong to another
// person.
type aliased interface {
	Aliases() []string
	HasName(name string) bool
}

// WithAliases makes a new meter also follow the quotas of the user's aliases, in any letter case,
// and returns it. Another person's quota can only lower a rate.
func (m *Meter) WithAliases(user aliased) *Meter {
	if m != nil && user.Aliases() != nil {
		m.aliases = user
	}
	return m
}

// current returns the meter's limits, or nil if it has none.
func (m *Meter) current() *limits {
	if m == nil {
		return nil
	}
	r := m.table.rules.Load()
	if r == nil {
		return nil
	}
	l := m.limits.Load()
	if l == nil || l.rules != r {
		l = r.limitsOf(m.user, m.aliases, m.client)
		m.limits.Store(l)
	}
	if l == &r.unlimited {
		return nil
	}
	return l
}

// Limits reports whether there is a quota of this kind.
func (m *Meter) Limits(kind Kind) bool {
	l := m.current()
	return l != nil && l.rates[kind] > 0
}

// Portion limits an amount to what the quota allows in one second, so that pauses stay short.
func (m *Meter) Portion(kind Kind, amount int) int {
	if l := m.current(); l != nil && l.rates[kind] > 0 && l.rates[kind] < float64(amount) {
		return max(1, int(l.rates[kind]))
	}
	return amount
}

// Charge records the connection's usage, and reports whether the connection must pause.
func (m *Meter) Charge(kind Kind, amount float64) (pause bool) {
	l := m.current()
	if l == nil || l.rates[kind] == 0 || amount == 0 {
		return false
	}
	now := m.table.now()
	due := l.rules.charge(l.buckets[kind], amount/l.rates[kind], now)
	if due <= now {
		return false
	}
	l.until[kind].Store(int64(due))
	m.table.pauses.Add(1)
	return true
}

// Pause returns how long the connection must still wait because of the quotas of these kinds.
func (m *Meter) Pause(of ...Kind) time.Duration {
	l := m.current()
	if l == nil {
		return 0
	}
	var until int64
	for _, kind := range of {
		until = max(until, l.until[kind].Load())
	}
	if until == 0 {
		return 0
	}
	return max(time.Duration(until)-m.table.now(), 0)
}

// Step is the longest time that a connection waits before it calls Pause again, because the quota
// may have changed.
const Step = time.Second / 4

// Remind calls wake when the pause is over, or after a Step. It does nothing while a call is
// pending, so a connection always passes the same function.
func (m *Meter) Remind(pause time.Duration, wake func()) {
	if m.reminding.CompareAndSwap(false, true) {
		m.table.opts.AfterFunc(min(pause, Step), func() {
			m.reminding.Store(false)
			wake()
		})
	}
}
