package access

import (
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// This file decides whether clients without a login may enter a vhost. They may while the broker
// has no logins. After that, only an operator's choice admits them. A front-end first decides which
// addresses may try.

// ErrNeedsLogin refuses an anonymous client of a broker that has logins.
var ErrNeedsLogin = errors.New("the broker has logins, so clients must authenticate; " +
	"to admit those without a login, set kafka.anonymous, mqtt.anonymous or stomp.anonymous")

// AnonymousOptions name the protocols whose anonymous clients outlast the first login.
type AnonymousOptions struct {
	// Allowed has the protocols for which the operator has chosen anonymous access.
	Allowed []string
	// AsGuest has the protocols in which the replaced broker logged such clients in as guest. They
	// are allowed while guest has its well-known password, and all permissions in the default vhost.
	AsGuest []string
	// IsGuestPassword reports whether a user has that password. Only AsGuest needs it.
	IsGuestPassword func(User) bool
	// HasOnlyGuest is set if the configured users only repeat the default, which is no login.
	HasOnlyGuest bool
}

// hadLoginsKey exists once the log has held a user or a grant, so that deleting the last one opens
// nothing. Earlier releases gave the key its name, and applied it only to Kafka.
const hadLoginsKey = "kafka/needs-login"

// loginFacts are the facts about other principals on which anonymous access depends.
type loginFacts struct {
	stored      bool // the log holds a user or a grant, or once did
	isGuestOpen bool // see AnonymousOptions.AsGuest
}

// updateLoginFacts runs after the rows have changed, and reports whether the facts have too. The
// caller holds t.mu.
func (t *Table) updateLoginFacts(isMarked bool) bool {
	r, before := t.rows, t.facts
	t.facts.stored = before.stored || isMarked || r.guestReplaced || r.hasUserOrGrant()
	t.facts.isGuestOpen = t.opts.Anonymous.AsGuest != nil && t.isGuestUnrestricted(r)
	return t.facts != before
}

func (r *rows) hasUserOrGrant() bool { return r.users.Len() > 0 || len(r.byKey) > 0 }

func (t *Table) isGuestUnrestricted(r *rows) bool {
	guest, permission := t.user(r, GuestName), t.permission(r, GuestName, topic.DefaultNamespace)
	if guest == nil || permission == nil || !permission.allowsAll() {
		return false
	}
	for _, rule := range r.of(GuestName, topic.DefaultNamespace).topics {
		if rule.Read != ".*" || rule.Write != ".*" {
			return false
		}
	}
	return t.opts.Anonymous.IsGuestPassword(*guest)
}

// keepHadLogins returns the operations with which a change records that the table had logins. The
// change that deletes the last login is such a change.
func (e *edit) keepHadLogins() []logstore.Op {
	if _, isMarked := e.t.opts.Store.Get(hadLoginsKey); isMarked || !e.hadLogins {
		return nil
	}
	return []logstore.Op{logstore.Put(hadLoginsKey, []byte{1})}
}

// HasLogins reports whether the operator has set up a user, a grant or a login service. A stored
// one still counts after its deletion.
func (t *Table) HasLogins() (has bool) {
	t.read(func(*rows) { has = t.hasLogins() })
	return has
}

// HasStoredLogins is like HasLogins, but ignores the configuration.
func (t *Table) HasStoredLogins() (has bool) {
	t.read(func(*rows) { has = t.facts.stored })
	return has
}

func (t *Table) hasLogins() bool {
	return t.facts.stored || t.opts.Guest == nil && !t.opts.Anonymous.HasOnlyGuest || t.opts.HasTokens || t.opts.Backends != nil
}

// keepsAnonymous reports whether logins leave a protocol's anonymous clients as they are. The empty
// protocol stands for any. The caller holds t.mu.
func (t *Table) keepsAnonymous(protocol string) bool {
	has := func(list []string) bool { return protocol == "" && len(list) > 0 || slices.Contains(list, protocol) }
	return !t.hasLogins() || has(t.opts.Anonymous.Allowed) || t.facts.isGuestOpen && has(t.opts.Anonymous.AsGuest)
}

// hasAnonymousDefault reports whether an identity is anonymous, and has all rights in the default
// vhost without a grant.
func (t *Table) hasAnonymousDefault(r *rows, id *Identity) bool {
	return id.Anonymous && t.keepsAnonymous(id.Protocol) && r.hasAnonymousDefault()
}

// admitsAnonymous reports whether an anonymous identity may enter a vhost. A row for Everyone does
// not admit it, because that row's author may have meant all users.
func (t *Table) admitsAnonymous(r *rows, id *Identity, vhost string) bool {
	g := r.of(AnonymousName, vhost)
	return t.keepsAnonymous(id.Protocol) || g.permission != nil || g.acls.allowsAny(id.Host) || g.mqtt != nil && g.mqtt.indexed.rights != 0
}
