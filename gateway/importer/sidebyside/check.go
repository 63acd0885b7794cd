package sidebyside

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/links/amqpclient"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// Findings holds the results of Check for one vhost.
type Findings struct {
	// Blocker is why the vhost cannot be joined, or nil.
	Blocker error
	// Conflicts holds the reason for each object whose declarations differ.
	Conflicts map[string]string
	// These fields list the objects whose messages are not forwarded in the usual way.
	Sessions, Unchosen, Hashing, AutoDelete, Expiring []string
	// Topics are the bound topics that get relays, and Relays the names of those queues.
	Topics, Relays []string
	// ExcludedTopics get no relays. CutOver lists the queues that have the CutoverProblem.
	ExcludedTopics, CutOver []string
	// Users lists the users that may not publish to the exchanges that their messages will show at the
	// source.
	Users  []string
	Queues int // number of queues that both brokers will have
}

// Check examines whether a vhost can be joined, and changes nothing. isNew means that the node may
// not have the vhost yet.
func (b *Bridge) Check(ctx context.Context, name string, isNew bool) (f Findings, err error) {
	v := &vhost{Bridge: b, name: name, sides: [2]side{{&b.Here, here, name}, {&b.There, there, name}}}
	isNew = isNew && statusOf(v.sides[here].get(ctx, v.sides[here].path("vhosts"), nil)) == http.StatusNotFound
	views := [2]*view{newView(importapi.Topology{}, time.Time{}, b.IsChosen)}
	s := &session{vhost: v}
	for _, w := range []where{there, here} {
		if w == here && isNew {
			break
		}
		if err = v.checkRights(ctx, w); err == nil && w == here {
			err = s.loadAgreed(ctx)
		}
		if err == nil {
			views[w], err = v.view(ctx, w)
		}
		if err == nil && w == here {
			err = v.checkFederation(views[w])
		}
		if err == nil && w == here && s.planner.agreed.isNew {
			err = v.checkLinks(ctx, views)
		}
		if errtype.Is[fatal](err) || statusOf(err) == http.StatusForbidden {
			return Findings{Blocker: err}, nil
		}
		if err != nil {
			return f, err
		}
	}
	f.Conflicts = conflictsOf(views, name)
	f.note(views, v)
	f.Users, err = v.shortOfRights(ctx, views[there])
	return f, err
}

func (f *Findings) note(views [2]*view, v *vhost) {
	named := func(name string) string { return fmt.Sprintf("'%s' in vhost '%s'", name, v.name) }
	for relay, t := range v.wantedRelays(views) {
		f.Topics, f.Relays = append(f.Topics, named(t.Name)), append(f.Relays, relay)
	}
	for _, o := range v.excludedTopics(views) {
		f.ExcludedTopics = append(f.ExcludedTopics, named(o.Name))
	}
	for name, q := range views[there].queues {
		switch c := views[there].classes[name]; {
		case c == shared:
			f.Queues++
			if q.AutoDelete {
				f.AutoDelete = append(f.AutoDelete, named(name))
			}
			if expiresArgument(q) > 0 {
				f.Expiring = append(f.Expiring, named(name))
			}
		case c != unjoined, IsOwn(name):
		case isOfMQTT(name):
			f.Sessions = append(f.Sessions, named(name))
		case q.Type == "stream":
		default:
			f.Unchosen = append(f.Unchosen, named(name))
		}
	}
	for name, c := range views[here].classes {
		if c == shared && views[here].queues[name].IsCutOver {
			f.CutOver = append(f.CutOver, named(name))
		}
		if c == shared && views[there].classes[name] == absent {
			f.Queues++
		}
	}
	for _, o := range views[there].objects {
		if o.exchange != nil && o.exchange.Type == "x-consistent-hash" {
			f.Hashing = append(f.Hashing, named(o.exchange.Name))
		}
	}
}

// checkRights logs in, and reads the user's permissions. An LDAP or OAuth user has no permissions
// that can be read.
func (v *vhost) checkRights(ctx context.Context, w where) error {
	s := v.sides[w]
	ch, err := s.Dialer.Open(ctx, v.name)
	if e, ok := errors.AsType[*amqpclient.CloseError](err); ok {
		return fatalf("the user %q is refused %v (%v); give it all permissions in the vhost", s.Dialer.User, w, e)
	}
	if err != nil {
		return fmt.Errorf("connecting by AMQP %v: %w; %s names another address", w, err, [...]string{"-amqp-here", "-amqp"}[w])
	}
	defer ch.Drop()
	_ = ch.Close() // the channel holds no messages
	var p struct{ Configure, Write, Read *string }
	if err := s.get(ctx, s.path("permissions", s.Dialer.User), &p); err != nil && !isRefusal(err) {
		return err
	}
	var lacking []string
	for i, pattern := range []*string{p.Configure, p.Write, p.Read} {
		if pattern != nil && !matchesAll(*pattern) {
			lacking = append(lacking, [...]string{"configure", "write", "read"}[i])
		}
	}
	if len(lacking) > 0 {
		return fatalf("the user %q needs the permission .* for %s %v", s.Dialer.User, strings.Join(lacking, " and "), w)
	}
	return nil
}

// matchesAll tests a permission on the importer's own names, and on a name that nobody would list
// explicitly.
func matchesAll(pattern string) bool {
	matches, err := access.CompilePattern(pattern)
	return err == nil && !slices.ContainsFunc([]string{lockName, ingressName("a", "b"), proxyQueueName("amq.gen-a"), "amq.default", "Q7 ~"}, func(name string) bool {
		is, err := matches(name)
		return !is || err != nil
	})
}
