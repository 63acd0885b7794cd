package access

import (
	"strings"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/internal/loglimit"
)

// refusal returns the error for rights that the principal lacks.
func (p *Principal) refusal(missing Right, r Resource) *RefusedError {
	r.Name = strings.Clone(r.Name)
	return &RefusedError{User: p.id.Name, Vhost: p.vhost, Right: missing, Resource: r, Advice: p.advice(missing, r)}
}

// advice explains a refusal that a matching permission would not fix. It is short, because AMQP
// truncates the whole text at 255 bytes.
func (p *Principal) advice(missing Right, r Resource) string {
	s := p.current()
	switch denied := p.judgeACLs(s, r).denied & missing; {
	case s.ended != nil:
		return ""
	case denied != 0:
		return "an ACL denies the right " + denied.String()
	case p.backendReason(missing, r) != "":
		return p.backendReason(missing, r)
	case missing&Create != 0 && r.mqtt && s.limitsMQTT && p.mayCreateUnused(r.Name):
		return "the name holds MQTT messages, and the user's MQTT topics are limited; use another name, or declare it as an administrator"
	case missing == Put && r.Kind == KindTopic && r.Name != Everyone && !r.internal && !r.undelivered:
		if r.mqtt && s.limitsMQTT {
			return "it needs 'polylog permission allow-write'"
		}
		return "it needs 'polylog permission allow-write', or write on " + DefaultExchange
	case s.hasACLs:
		return "it lacks the right " + missing.String()
	}
	return ""
}

// mayCreateUnused reports whether the principal could create a queue if nothing had its name.
func (p *Principal) mayCreateUnused(name string) bool {
	missing := p.missing(Create, QueueNamed(name))
	if missing == 0 && p.features.Resources {
		missing, _ = p.withheld(Create, QueueNamed(name), p.onAllow) // during an outage, the right stays missing
	}
	return missing == 0
}

// refusalsPerSecond bounds the lines that refused clients can put into the log.
const refusalsPerSecond = 10

// refusalLog counts refusals, and logs them at a bounded rate.
type refusalLog struct {
	mu      sync.Mutex
	second  loglimit.Limiter // is due when a new second begins
	logged  int              // in the current second
	omitted int              // since the last line
	total   int64
}

func (l *refusalLog) log(t *Table, format string, args ...any) {
	now := t.opts.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.second.Due(now, time.Second) {
		l.logged = 0
	}
	l.total++
	if l.logged >= refusalsPerSecond {
		l.omitted++
		return
	}
	l.logged++
	if l.omitted > 0 {
		format, args = format+" (%d refusals before this one were not logged)", append(args, l.omitted)
	}
	l.omitted = 0
	t.log.Warnf(format, args...)
}

// LogRefusedIdentity logs a failed login, at the bounded rate of other refusals. It logs the
// name only if it is a user's, a directory's or a verified token's, because people and programs put
// passwords and tokens there by mistake. The reason must not quote an unverified name either.
func (t *Table) LogRefusedIdentity(id Identity, reason error) {
	if _, exists := t.User(id.Name); !exists && id.Kind() == LocalIdentity {
		id.Name = "(unknown)"
	}
	t.auditLogin(id, "", reason)
	t.refusals.log(t, "the login of %s from %s is refused: %s", quote(id.Name), quote(id.Host), quote(reason.Error()))
}

// Refusals returns how many logins and operations this node has refused.
func (t *Table) Refusals() int64 {
	t.refusals.mu.Lock()
	defer t.refusals.mu.Unlock()
	return t.refusals.total
}
