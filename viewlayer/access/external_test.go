package access

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/internal/extauth"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/audit"
)

const testRecheck = 4 * time.Second

// testRoleGrants reads each role as a permission on the names that begin with "a".
func testRoleGrants(_ string, roles []string) (*Token, error) {
	granted := new(Token)
	for _, role := range roles {
		if role == TagMonitoring {
			granted.Tags = append(granted.Tags, role)
		} else {
			granted.Scopes = append(granted.Scopes, Scope{role, "*", "a*", ""})
		}
	}
	return granted, nil
}

// testBackend is a directory or a service. It allows everything, except the roles, permissions,
// names and keys that were withdrawn.
type testBackend struct {
	name      string
	isDown    atomic.Bool
	withdrawn sync.Map
}

func (b *testBackend) Name() string { return b.name }

func (b *testBackend) Features() extauth.Features {
	return extauth.Features{Admission: true, Directory: b.name != "http", Roles: b.name == "ldap", Resources: b.name == "http", Keys: b.name == "http"}
}

func (*testBackend) Login(context.Context, extauth.Credentials) (extauth.User, error) {
	return extauth.User{}, errors.ErrUnsupported
}

func (b *testBackend) Ask(_ context.Context, s extauth.Subject, q extauth.Question) (extauth.Answer, error) {
	if b.isDown.Load() {
		return extauth.Answer{}, errors.New("down")
	}
	isWithdrawn := func(word string) bool { _, is := b.withdrawn.Load(word); return is }
	return extauth.Answer{
		Allowed: !slices.ContainsFunc([]string{s.Name, q.Permission, q.Name, q.Key}, isWithdrawn),
		Roles:   slices.DeleteFunc([]string{"configure", TagMonitoring, "read", "write"}, isWithdrawn),
	}, nil
}

func (b *testBackend) user(name string) Identity {
	return Identity{Name: name, External: &External{User: extauth.User{Backend: b.name, Name: name}}}
}

// Open connections end up with the permissions of new ones, an outage changes nothing, and neither
// a withdrawal nor a stored deny ever allows more.
func TestRandomRolesAndAnswersNeverGrowByRevoking(t *testing.T) {
	sim.Needed(t)
	for _, s := range seed.Draw(6) {
		t.Run(fmt.Sprint(s), func(t *testing.T) {
			seed.Tell(t, s)
			checkRandomExternalUsers(t, rand.New(rand.NewPCG(s, 0)))
		})
	}
}

func checkRandomExternalUsers(t *testing.T, r *rand.Rand) {
	b := &testBackend{name: oneOf(r, "ldap", "http")}
	f := openFixture(t, logstore.Options{FS: vfs.NewMem()}, b)
	name := drawName(r)
	f.addUser(name)
	f.addUser(strings.ToUpper(name))
	granting, narrowing := drawSteps(r, name, strings.ToUpper(name))
	for _, step := range granting {
		step(f)
	}
	for _, word := range []string{name, "eve", "read", "write", "configure", TagMonitoring, "a", DefaultExchange, "a.#", "7.x"} {
		narrowing = append(narrowing, func(*fixture) { b.withdrawn.Store(word, true) })
	}
	connect := func(host string) (all []*Principal) {
		for _, id := range []Identity{b.user(name), b.user("eve")} {
			id.Protocol, id.Host, id.External.Alias = audit.HTTP, host, host // shares no answers
			all = append(all, f.Principal(id, "/", "7"))
		}
		return all
	}
	open := connect("first")
	for _, p := range open {
		defer p.Watch(func() {})()
	}
	before := allowedTo(open)
	b.isDown.Store(true)
	time.Sleep(3 * testRecheck)
	if now := allowedTo(open); len(now) == 0 || !slices.Equal(now, before) {
		t.Fatalf("an outage changes\n%v\nto\n%v", before, now)
	}
	if now := allowedTo(connect("during the outage")); len(now) > 0 {
		t.Fatalf("an outage allows %v", now)
	}
	b.isDown.Store(false)
	for _, i := range r.Perm(len(narrowing)) {
		narrowing[i](f)
		time.Sleep(testRecheck)
		now := allowedTo(open)
		if fresh := allowedTo(connect(fmt.Sprint(i))); !slices.Equal(now, fresh) {
			t.Fatalf("open connections may\n%v\nand new ones\n%v", now, fresh)
		}
		if j := slices.IndexFunc(now, func(action string) bool { return !slices.Contains(before, action) }); j >= 0 {
			t.Fatalf("the last change allows %s%s", now[j], f.lines())
		}
		before = now
	}
	if len(before) > 0 {
		t.Errorf("removed users may %v", before)
	}
}

func TestTheTableOverrulesABackend(t *testing.T) {
	t.Parallel()
	for _, b := range []*testBackend{{name: "ldap"}, {name: "http"}} {
		f := openFixture(t, logstore.Options{FS: vfs.NewMem()}, b)
		p := must(f.Enter(b.user("ann"), "/", ""))
		f.addUser("ann") // without a password, so it is the same person
		f.ok(p.Allow(Read, QueueNamed("a")))
		f.addACL(ACL{Principal: "ann", Name: "a", Operation: OperationRead, Deny: true})
		if !is[*RefusedError](p.Allow(Read, QueueNamed("a"))) || p.Assuming().May(Read, QueueNamed("a")) {
			t.Errorf("%s overrules a deny", b.name)
		}

		var stored Identity
		f.ok(json.Unmarshal(encode(p.Identity()), &stored))
		f.ok(f.Resume(stored, "/", "").Err())
		without := newFixture(t)
		without.permit("ann", ".*", ".*", ".*")
		if without.Resume(stored, "/", "").Assuming().Err() == nil {
			t.Errorf("a node without %s takes its user for a local one", b.name)
		}

		must(f.SetUser(t.Context(), "admin", "ann", func(u *User, _ bool) error { u.Hash, u.Tags = "hash", []string{TagAdministrator}; return nil }))
		if p.Err() == nil || !p.IsDeleted() || f.HasTag(stored, TagAdministrator) {
			t.Errorf("a user of %s passes for a local user with a password", b.name)
		}
		for _, name := range []string{"ann", "filed", GuestName, AnonymousName, Everyone, TokenPrefix + "x", "", "a\nb"} {
			if f.AllowExternal(name) == nil {
				t.Errorf("an external user may be called %q", name)
			}
		}
	}
}

func BenchmarkExternalUsersPublish(b *testing.B) {
	directory, service := &testBackend{name: "ldap"}, &testBackend{name: "http"}
	f := openFixture(b, logstore.Options{FS: vfs.NewMem()}, directory, service)
	for name, p := range map[string]*Principal{
		"local": f.permit("local", "^a", "^a", "^a"),
		"ldap":  must(f.Enter(directory.user("ann"), "/", "")),
		"http":  must(f.Enter(service.user("ann"), "/", "")),
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for queue := QueueNamed("a"); b.Loop(); {
				if err := p.Allow(Put, queue); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
