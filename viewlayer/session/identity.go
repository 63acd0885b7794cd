package session

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/audit"
)

// A session stores the identity of its last connection. Any node can then tell whose session it is,
// check its will, and find out what it may read as a member of a shared subscription.

// identityOp returns the operation that stores the principal's identity with the session. If there
// is none to store, the operation removes the old one.
func (s *Session) identityOp() logstore.Op {
	key := s.id.key(identityPart)
	if s.v.opts.Access == nil || s.principal.Name() == "" {
		return logstore.Remove(key)
	}
	value, _ := json.Marshal(s.principal.Identity()) // cannot fail: it has only strings and a token's expiry
	return logstore.Put(key, value)
}

// principalOf returns the principal of a stored session, or nil if the session has no identity. The
// will and the subscriptions were allowed once, so they remain allowed until a backend denies them.
func (v *View) principalOf(id sessionID) *access.Principal {
	raw := v.part(id, identityPart)
	if raw == nil || v.opts.Access == nil {
		return nil
	}
	var identity access.Identity
	if json.Unmarshal(raw, &identity) != nil {
		identity = access.Identity{} // no user has an empty name, so this identity has no permissions
	}
	identity.Protocol = "mqtt" // anonymous access depends on the protocol, which is not stored
	return v.opts.Access.Resume(identity, id.namespace(), id.client()).Assuming()
}

// rightsOf returns the principal whose permissions apply to a stored session. A session without an
// identity was accepted by a release that had no permissions.
func (v *View) rightsOf(id sessionID) *access.Principal {
	if p := v.principalOf(id); p != nil {
		return p
	}
	return access.Unrestricted("", id.namespace())
}

// resourceOf returns the queue in which RabbitMQ keeps a session, so that permissions written for
// that queue apply.
func resourceOf(client string, qos uint8) access.Resource {
	return access.QueueNamed(fmt.Sprintf("mqtt-subscription-%sqos%d", client, min(qos, 1)))
}

// isSameUser reports whether two principals are the same person. The name of a local user without a
// password must match exactly. Such a user has logged in with a certificate, or before the
// directory was set up.
func isSameUser(a, b *access.Principal) bool {
	switch {
	case a.Identity().Kind() == access.LocalIdentity:
		return b.HasName(a.Name())
	case b.Identity().Kind() == access.LocalIdentity:
		return a.HasName(b.Name())
	}
	return b.HasName(a.Name()) && a.HasName(b.Name())
}

// allowTakeover checks that the connection may resume or discard a stored session, which may be
// nil. It reports whether the session must be discarded. Nobody may resume a deleted user's
// session, and it must not block its client ID forever.
func (s *Session) allowTakeover(old *stored) (discard bool, _ error) {
	if old == nil || s.keepsBacklog || old.owner == "" && old.after(old.expiry) <= s.v.now() {
		return false, nil
	}
	owner := s.v.principalOf(s.id)
	switch {
	case owner == nil:
		return false, nil
	case owner.IsDeleted():
		return true, nil
	case errors.Is(owner.Err(), access.ErrNeedsLogin): // the device has been given a login
		return false, nil
	case isSameUser(owner, s.principal):
		return owner.HasLeftDirectory(s.principal)
	}
	if err := s.principal.Allow(access.Delete, resourceOf(s.id.client(), 1)); err != nil {
		return false, err
	}
	s.principal.Audit().Record(audit.Event{
		Vhost: s.id.namespace(), Action: "session.takeover", Object: s.id.client(), Details: audit.Details{"owner": owner.Name()}, Mode: audit.Folded,
	}, nil)
	return owner.HasLeftDirectory(s.principal)
}
