package access

import (
	"cmp"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/internal/extauth"
	"github.com/polylog-broker/polylog/viewlayer/audit"
)

// If a backend decides on resources, the table treats its user as one with a permission for
// everything. The backend is asked only about what the table then allows, so stored denies win.
//
// The methods that begin with Allow wait for a missing answer, and fail with ErrUndecided if none
// arrives. Those that begin with May run on delivery paths, so they request the answer in the
// background and report false. Assuming and Await change that.

// ifUnknown says what a check does if the backend's answer is not known.
type ifUnknown uint8

const (
	refuseForNow ifUnknown = iota // and ask in the background
	allowForNow                   // and ask in the background
	waitForAnswer
	refuseWithoutAsking
)

// delegation connects a principal with its backend. The zero value is that of other identities.
type delegation struct {
	account        *extauth.Account // nil if the backend only checks passwords
	features       extauth.Features
	since          time.Time // older answers do not count
	onMay, onAllow ifUnknown
	undecided      *atomic.Bool // is set when a wait fails
}

func (t *Table) delegationOf(id *Identity, vhost, clientID string) (d delegation) {
	if id.Kind() == ExternalIdentity {
		d.account = t.opts.Backends.Account(&id.External.User, vhost, clientID, id.Host)
		d.features, _ = t.opts.Backends.Features(&id.External.User)
		d.onAllow, d.undecided = waitForAnswer, &id.External.undecided
	}
	return d
}

// Confirm waits until an external user's backend has decided on its admission, and returns the
// principal. Err then has the result. The caller must not have shared the principal yet.
func (p *Principal) Confirm() *Principal {
	if p.account == nil {
		return p
	}
	p.since = p.table.opts.Backends.FreshSince()
	if p.id.Protocol == audit.HTTP { // a request has its own goroutine, and no second chance
		p.onMay = waitForAnswer
	}
	if _, exists := p.table.Vhost(p.vhost); exists {
		_, _ = p.ask(extauth.Question{}, waitForAnswer) // Err reports a failure
	}
	return p
}

// checkAdmission returns why the backend keeps the principal out of its vhost, or nil.
func (p *Principal) checkAdmission() error {
	if p.account == nil {
		return nil
	}
	answer := p.account.Known(extauth.Question{}, p.since)
	if answer == nil {
		p.account.AskSoon(extauth.Question{})
	}
	switch {
	case answer == nil && p.onMay != allowForNow:
		return errNoAnswer
	case answer != nil && !answer.Allowed:
		return fmt.Errorf("%w; %s", &VhostRefusedError{p.id.Name, p.vhost}, answer.Reason)
	}
	return nil
}

// Assuming returns a view of the principal that never waits, and counts a missing answer of its
// backend as an allow. It is for keeping what was allowed earlier, such as a subscription. Without
// a backend it returns the principal itself.
func (p *Principal) Assuming() *Principal {
	if p.account == nil {
		return p
	}
	if p.assuming.Load() == nil {
		view := p.clone()
		view.onMay, view.onAllow = allowForNow, allowForNow
		p.assuming.Store(view)
	}
	return p.assuming.Load()
}

// Await fetches the answers that some checks need, so that the principal's May methods know them
// afterwards. It calls checks only if a backend decides on resources. The error is an ErrUndecided.
func (p *Principal) Await(checks func(waiting *Principal)) error {
	if !p.features.Resources {
		return nil
	}
	view := p.clone()
	view.onMay, view.undecided = waitForAnswer, new(atomic.Bool)
	checks(view)
	if view.undecided.Load() {
		return errNoAnswer
	}
	return nil
}

func (p *Principal) ask(q extauth.Question, mode ifUnknown) (allowed bool, _ error) {
	if mode == waitForAnswer {
		answer, err := p.account.Ask(q, p.since)
		if err != nil {
			p.undecided.Store(true)
			p.table.refusals.log(p.table, "a permission of %s cannot be checked: %q", quote(p.id.Name), err)
			return false, errNoAnswer
		}
		return answer.Allowed, nil
	}
	if answer := p.account.Known(q, p.since); answer != nil {
		return answer.Allowed, nil
	}
	if mode != refuseWithoutAsking {
		p.account.AskSoon(q)
	}
	return mode == allowForNow, nil
}

// IsRechecking reports whether a backend's new answers are arriving one by one.
func (p *Principal) IsRechecking() bool { return p.account != nil && p.account.IsMixed() }

// IsDelegated reports whether a backend decides on each resource that the principal uses.
func (p *Principal) IsDelegated() bool { return p.features.Resources }

// BackendAllows is May for a check that only an HTTP service gets. It is true for other principals.
func (p *Principal) BackendAllows(rights Right, r Resource) bool {
	missing, _ := p.withheld(rights, r, p.onMay)
	return missing == 0
}

// withheld returns those of the wanted rights that the backend does not give.
func (p *Principal) withheld(wanted Right, r Resource, mode ifUnknown) (_ Right, err error) {
	if !p.features.Resources || r.Kind == KindCluster {
		return 0, nil
	}
	wanted &^= Describe | DescribeConfigs
	// Known answers come first, because either of two permissions can give the right Put.
	for _, mode := range [...]ifUnknown{refuseWithoutAsking, mode} {
		for _, source := range &rightSources {
			if wanted&source.rights == 0 || !source.covers(r) {
				continue
			}
			allowed, failure := p.ask(source.question(r), mode)
			if allowed {
				wanted &^= source.rights
			}
			err = cmp.Or(err, failure)
		}
		if wanted == 0 {
			return 0, nil
		}
	}
	return wanted, err
}

// question returns what the backend is asked. Topics, groups and transactional IDs count as queues.
func (s rightSource) question(r Resource) extauth.Question {
	q := extauth.Question{Permission: s.permission, Resource: extauth.Queue, Name: cmp.Or(s.exchange, r.Name)}
	if r.Kind == KindExchange || s.exchange != "" {
		q.Resource = extauth.Exchange
	}
	return q
}

// backendReason returns why the backend has denied one of the rights, or "".
func (p *Principal) backendReason(rights Right, r Resource) string {
	for _, source := range &rightSources {
		if p.features.Resources && rights&source.rights != 0 && source.covers(r) {
			if answer := p.account.Known(source.question(r), p.since); answer != nil && !answer.Allowed {
				return answer.Reason
			}
		}
	}
	return ""
}

// backendAllowsKey asks about a routing key for the right Publish, or a binding key for Read.
func (p *Principal) backendAllowsKey(right Right, exchange, key string, mode ifUnknown) (bool, error) {
	if !p.features.Keys {
		return true, nil
	}
	q := extauth.Question{Permission: extauth.Read, Resource: extauth.Topic, Name: exchange, Key: key}
	if right == Publish {
		q.Permission = extauth.Write
	}
	allowed, err := p.ask(q, mode)
	// A service that lets "a/b" use its name in a key would give it the MQTT topics of "a.b".
	if allowed && exchange == MQTTExchange && strings.Contains(p.id.Name, "/") && strings.Contains(key, p.id.Name) {
		q.Key = strings.ReplaceAll(key, "/", ".")
		return p.ask(q, mode)
	}
	return allowed, err
}

// backendAllowsMQTT asks about an MQTT topic or filter. The key is RabbitMQ's, in which a dot stays
// a dot, because existing services match that form.
func backendAllowsMQTT[Text string | []byte](p *Principal, right Right, name Text, mode ifUnknown) (bool, error) {
	if !p.features.Resources {
		return true, nil
	}
	if missing, err := p.withheld(right, Exchange(MQTTExchange), mode); missing != 0 {
		return false, err
	}
	key := append(make([]byte, 0, nameMax), name...)
	for i, c := range key {
		switch c {
		case '/':
			key[i] = '.'
		case '+':
			key[i] = '*'
		}
	}
	return p.backendAllowsKey(right, MQTTExchange, string(key), mode)
}
