package access

import (
	"context"
	"strings"
	"sync/atomic"

	"github.com/polylog-broker/polylog/viewlayer/audit"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Principal is an identity inside one vhost. It follows the changes of the table, and needs no
// closing. Its methods may be called from any goroutine.
type Principal struct {
	table    *Table // nil for an unrestricted principal
	id       Identity
	vhost    string
	clientID string
	pinned   bool // a new user with the same name does not inherit the principal
	stripe   int
	exempt   bool // ACLs that deny do not apply
	state    atomic.Pointer[state]

	delegation
	assuming atomic.Pointer[Principal]
}

func (p *Principal) clone() *Principal {
	return &Principal{
		table: p.table, id: p.id, vhost: p.vhost, clientID: p.clientID,
		pinned: p.pinned, stripe: p.stripe, exempt: p.exempt, delegation: p.delegation,
	}
}

// Enter returns the principal of an identity in a vhost. The client id is MQTT's, and else empty.
// The error is a *NotFoundError for the vhost or the user, a *VhostRefusedError, ErrNeedsLogin,
// ErrExpired or ErrUndecided. A refusal is logged, and in a cluster waits for a round trip through
// the log.
func (t *Table) Enter(id Identity, vhost, clientID string) (*Principal, error) {
	p := t.Resume(t.withSerial(id), vhost, clientID).Confirm()
	err := p.Err()
	if err != nil && err != errNoAnswer && t.CatchUp(context.Background()) {
		p = t.Resume(t.withSerial(id), vhost, clientID).Confirm()
		err = p.Err()
	}
	if err != nil || id.Protocol != audit.HTTP { // an HTTP request logs in before it names a vhost
		t.auditLogin(id, vhost, err)
	}
	if err != nil {
		t.refusals.log(t, "%s is refused the vhost %s: %s", quote(id.Name), quote(vhost), quote(err.Error()))
		return nil, err
	}
	return p, nil
}

// Principal is Enter without its check, round trip and log line. If Err of the result is not nil,
// the principal may do nothing.
func (t *Table) Principal(id Identity, vhost, clientID string) *Principal {
	return t.newPrincipal(id, vhost, clientID).Confirm()
}

func (t *Table) newPrincipal(id Identity, vhost, clientID string) *Principal {
	t.Refresh()
	return &Principal{table: t, id: id, vhost: vhost, clientID: clientID, stripe: t.stripeFor(&id), delegation: t.delegationOf(&id, vhost, clientID)}
}

// DespiteDenies returns a principal that ignores denying ACLs, if this one may delete ACLs and so
// could remove them anyway. Otherwise it returns the principal unchanged.
func (p *Principal) DespiteDenies() *Principal {
	if p.table == nil || !p.May(Alter, Cluster()) {
		return p
	}
	view := p.clone()
	view.exempt = true
	return view
}

// MayEnter reports whether Enter would succeed with what this node knows now.
func (t *Table) MayEnter(id Identity, vhost string) bool {
	return t.Principal(id, vhost, "").Err() == nil
}

// Tags returns the tags of an identity. It has none if its user no longer exists.
func (t *Table) Tags(id Identity) (tags []string) {
	if granted, err := t.grantsOf(&id, nil); err == nil {
		t.read(func(r *rows) { tags, _ = t.tags(r, &id, granted) })
	}
	return tags
}

// HasTag reports whether an identity has the tag, or one that includes it.
func (t *Table) HasTag(id Identity, tag string) bool { return hasTag(t.Tags(id), tag) }

// AllowTag is like HasTag, but logs a refusal and returns a *TagError.
func (t *Table) AllowTag(id Identity, tag string) error {
	if t.HasTag(id, tag) || t.catchUpToRefuse() && t.HasTag(id, tag) {
		return nil
	}
	t.refusals.log(t, "%s is refused an operation that requires the tag %s", quote(id.Name), tag)
	t.Audit(id).Add(audit.Event{Action: "access.tag", Object: tag, Outcome: audit.Refused})
	return &TagError{id.Name, tag}
}

// SplitLogin reads a login name of the form "vhost:user" or "user". Both parts may contain colons,
// so it takes the first reading whose user may enter the vhost: the last colon separates, then an
// earlier one, then none. Without such a reading the last colon separates.
func (t *Table) SplitLogin(login, defaultVhost, host string) (vhost, user string) {
	last := strings.LastIndexByte(login, ':')
	if last < 0 || len(login) > 2*nameMax+1 {
		return defaultVhost, login
	}
	for i := last; i >= 0; i = strings.LastIndexByte(login[:i], ':') {
		if t.MayEnter(Identity{Name: login[i+1:], Host: host}, login[:i]) {
			return login[:i], login[i+1:]
		}
	}
	if t.MayEnter(Identity{Name: login, Host: host}, defaultVhost) {
		return defaultVhost, login
	}
	return login[:last], login[last+1:]
}

// unrestricted is the state of principals without a table.
var unrestricted = &state{allowsAll: true, tags: []string{TagMonitoring}}

// Unrestricted returns a principal with all rights in a vhost, and the tag monitoring. It serves
// the broker's own work, and programs that embed a front-end without a table.
func Unrestricted(name, vhost string) *Principal {
	p := &Principal{id: Identity{Name: name}, vhost: vhost}
	p.state.Store(unrestricted)
	return p
}

// Name returns the name of the principal.
func (p *Principal) Name() string { return p.id.Name }

// Vhost returns the vhost that the principal has entered.
func (p *Principal) Vhost() string { return p.vhost }

// Identity returns the result of the principal's login.
func (p *Principal) Identity() Identity { return p.id }

// Generation returns a number that rises whenever the principal's rights may have changed. A caller
// that keeps a decision reads the number first, and keeps the decision while it stays the same.
func (p *Principal) Generation() uint64 {
	if p.table == nil {
		return 0
	}
	generation := p.table.shared.Load() + p.table.generations[p.stripe].Load()
	if p.account != nil {
		generation += p.account.Generation()
	}
	return generation
}

// current returns the principal's state at the present generation.
func (p *Principal) current() *state {
	generation := p.Generation()
	s := p.state.Load()
	if s == nil || s.generation != generation {
		p.table.mu.RLock()
		if p.pinned && p.table.isSucceeded(p.table.rows, &p.id) {
			s = &state{ended: &NotFoundError{"user", p.id.Name}}
		} else {
			s = p.resolve(p.table.rows)
		}
		p.table.mu.RUnlock()
		s.generation = generation
		p.state.Store(s)
	}
	return s
}

// Err returns why the principal's connection must end, or nil. The errors are those of Enter.
func (p *Principal) Err() error {
	if token := p.id.Token; token != nil && !p.table.opts.Now().Before(token.Expires) {
		return ErrExpired
	}
	return p.current().ended
}

// May reports whether the principal has all of the rights on a resource. It logs nothing, so it
// suits lists that leave out what is refused. It does not look at the clock: Watch reports the
// expiry.
func (p *Principal) May(rights Right, r Resource) bool {
	return p.table == nil || p.missing(rights, r) == 0 && (!p.features.Resources || p.BackendAllows(rights, r)) &&
		(rights&Consume == 0 || p.mayReadOrigins(r)) && (rights&Delete == 0 || !r.captures || p.mayCapture())
}

// Allow is like May, but logs a refusal and returns a *RefusedError. In a cluster a refusal may
// wait for a round trip through the replicated log, as do those of the other methods that begin
// with Allow.
func (p *Principal) Allow(rights Right, r Resource) error {
	if p.table == nil {
		return nil
	}
	missing := p.missing(rights, r)
	if missing != 0 && p.table.catchUpToRefuse() {
		missing = p.missing(rights, r)
	}
	if missing == 0 && p.features.Resources {
		var err error
		if missing, err = p.withheld(rights, r, p.onAllow); err != nil {
			return err
		}
	}
	switch {
	case missing != 0:
		return p.refuse(missing, r)
	case rights&Delete != 0 && r.captures && !p.mayCapture():
		return p.refuseBecause(Delete, r, "only an administrator can delete a capture topic or its records")
	case rights&Consume != 0:
		return p.allowOrigins(r)
	}
	return nil
}

func (p *Principal) refuse(missing Right, r Resource) error {
	return p.refuseBecause(missing, r, p.advice(missing, r))
}

func (p *Principal) refuseBecause(missing Right, r Resource, advice string) error {
	r.Name = strings.Clone(r.Name)
	e := &RefusedError{User: p.id.Name, Vhost: p.vhost, Right: missing, Resource: r, Advice: advice}
	p.table.refusals.log(p.table, "%s is refused %v on %v in vhost %s%s", quote(p.id.Name), missing, r, quote(p.vhost), e.tail())
	return p.audited(e)
}

// Denies reports whether an ACL denies one of the rights, as opposed to no row allowing it.
func (p *Principal) Denies(rights Right, r Resource) bool {
	return p.judgeACLs(p.current(), r).denied&rights != 0
}

// MayUseKey reports whether the key rules of a topic exchange allow a key: a routing key for the
// right Publish, a binding key for Read. The right on the exchange itself is checked separately.
func (p *Principal) MayUseKey(right Right, exchange, key string) bool {
	allowed := p.tableAllowsKey(right, exchange, key)
	if allowed {
		allowed, _ = p.backendAllowsKey(right, exchange, key, p.onMay)
	}
	return allowed
}

func (p *Principal) tableAllowsKey(right Right, exchange, key string) bool {
	return p.mayUseKey(keyQuestion{right: right, exchange: exchange, key: key}) && p.current().mqtt.allowsKey(right, exchange, key)
}

// AllowKey is like MayUseKey, but logs a refusal and returns a *RefusedError.
func (p *Principal) AllowKey(right Right, exchange, key string) error {
	if p.tableAllowsKey(right, exchange, key) || p.table.catchUpToRefuse() && p.tableAllowsKey(right, exchange, key) {
		if allowed, err := p.backendAllowsKey(right, exchange, key, p.onAllow); allowed || err != nil {
			return err
		}
	}
	r := Exchange(strings.Clone(exchange))
	p.table.refusals.log(p.table, "%s is refused %v with the key %s on %v in vhost %s",
		quote(p.id.Name), right, quote(key), r, quote(p.vhost))
	return p.audited(&RefusedError{User: p.id.Name, Vhost: p.vhost, Right: right, Resource: r, Key: new(strings.Clone(key))})
}

// IsUnrestricted reports whether the principal may use every topic, exchange and key of its vhost,
// except the broker's own topics. A hot path can then skip its checks.
func (p *Principal) IsUnrestricted() bool {
	s := p.current()
	return s.ended == nil && s.allowsAll && !s.limitsKeys && !p.features.Resources
}

// MayUse is May for a topic. It has a fast path for unrestricted principals.
func (p *Principal) MayUse(rights Right, t *topic.Topic) bool {
	return !t.IsReadOnly() && p.IsUnrestricted() || p.May(rights, Topic(t))
}

// LimitsMQTT reports whether the principal has a key rule on MQTTExchange. A queue or topic that it
// creates must be closed to MQTT.
func (p *Principal) LimitsMQTT() bool { return p.current().limitsMQTT }

// HasTag reports whether the principal has the tag, or one that includes it.
func (p *Principal) HasTag(tag string) bool { return hasTag(p.current().tags, tag) }

// AllowTag is like HasTag, but logs a refusal and returns a *TagError.
func (p *Principal) AllowTag(tag string) error {
	switch {
	case p.HasTag(tag):
		return nil
	case p.table == nil:
		return &TagError{p.id.Name, tag}
	}
	return p.table.AllowTag(p.id, tag)
}

// MaySendAs reports whether a message of the principal may have this user-id. A token's name counts
// without its prefix too, unless a local user has that name.
func (p *Principal) MaySendAs(userID []byte) bool {
	if string(userID) == p.id.Name || p.HasTag(TagImpersonator) || p.features.Directory && p.HasName(string(userID)) {
		return true
	}
	if p.id.Kind() != TokenIdentity || TokenPrefix+string(userID) != p.id.Name {
		return p.table.catchUpToRefuse() && p.HasTag(TagImpersonator)
	}
	p.table.mu.RLock()
	defer p.table.mu.RUnlock()
	return p.table.user(p.table.rows, string(userID)) == nil
}

// MayEnter reports whether the principal's identity may enter another vhost. A reader of an
// internal topic gets only the records of such vhosts.
func (p *Principal) MayEnter(vhost string) bool {
	if p.table == nil {
		return true
	}
	there := p.table.newPrincipal(p.id, vhost, "")
	if there.Err() == errNoAnswer { // only the first check of a vhost waits for the backend
		return p.table.MayEnter(p.id, vhost)
	}
	return there.Err() == nil
}
