package access

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func drawName(r *rand.Rand) string {
	return oneOf(r, "ann", "Ann", "äNN") + oneOf(r, "", ".Lee", "/lee", "@Shop.example")
}

func TestDirectoryUsersGetRandomGrantsInAnySpelling(t *testing.T) {
	t.Parallel()
	for _, s := range seed.Draw(20) {
		t.Run(fmt.Sprint(s), func(t *testing.T) {
			seed.Tell(t, s)
			history := func(spell func(string) string) (all []string) {
				r, b := rand.New(rand.NewPCG(s, 0)), &testBackend{name: "ldap"}
				f, name := openFixture(t, logstore.Options{FS: vfs.NewMem()}, b), drawName(r)
				p := f.Principal(b.user(name), "/", "7")
				f.addUser(spell(name))
				for _, step := range slices.Concat(drawSteps(r, spell(name))) {
					step(f)
					all = append(all, allowedTo([]*Principal{p})...)
				}
				return all
			}
			if exact := history(strings.Clone); !slices.Equal(exact, history(strings.ToUpper)) || !slices.Equal(exact, history(strings.ToLower)) {
				t.Error("the letter case of the rows changes the permissions")
			}
		})
	}
}

func TestRandomNamesGetOnlyTheirOwnMQTTTopics(t *testing.T) {
	t.Parallel()
	for _, s := range seed.Draw(10) {
		t.Run(fmt.Sprint(s), func(t *testing.T) {
			seed.Tell(t, s)
			r, f := rand.New(rand.NewPCG(s, 0)), newFixture(t)
			for range 5 {
				name := drawName(r)
				f.permit(name, "", ".*", ".*")
				const own = `^(u\.{username}|c\.{client_id})\.`
				must(f.SetTopicPermission(t.Context(), "admin", TopicPermission{name, "/", MQTTExchange, own, own}))
				p := must(f.Enter(Identity{Name: name}, "/", name))
				for _, other := range []string{name, drawName(r), drawName(r), strings.NewReplacer(".", "/", "/", ".").Replace(name)} {
					level, _, _ := strings.Cut(other, "/") // the topics of "ann" include "ann/lee/x"
					prefix := oneOf(r, "u/", "c/") + other
					subscribes, _ := p.MayMQTTSubscribe(prefix + "/#")
					if publishes := p.AllowMQTTPublish([]byte(prefix+"/x")) == nil; publishes != (level == name) || subscribes != publishes {
						t.Errorf("%s under %s: publishes %v, subscribes %v", name, prefix, publishes, subscribes)
					}
					if key := "u." + MQTTLevel(other) + ".x"; other != name && strings.Contains(name, "/") &&
						(p.MayUseKey(Publish, MQTTExchange, key) || p.MayUseKey(Read, MQTTExchange, key)) {
						t.Errorf("%s reaches the topics of %s with the key %s", name, other, key)
					}
				}
			}
		})
	}
}

func TestDirectoryUsersGetOnlyTheRestrictionsOfDoubtfulNames(t *testing.T) {
	t.Parallel()
	for stored, isOwn := range map[string]bool{"ann@shop": true, "ann": true, "ANN": false, "boss": false} {
		b := &testBackend{name: "ldap"}
		f, id := openFixture(t, logstore.Options{FS: vfs.NewMem()}, b), b.user("Ann@Shop")
		id.External.Short, id.External.Others = "Ann", []string{"Boss"}
		p := must(f.Enter(id, "/", ""))
		f.permit(stored, "", "", "^x")
		f.addUser(stored, TagAdministrator)
		if stored == "ANN" {
			must(f.SetUser(t.Context(), "admin", stored, func(u *User, _ bool) error { u.Hash = "hash"; return nil }))
		}
		f.addACL(ACL{Principal: stored, Name: "y", Operation: OperationRead})
		f.addACL(ACL{Principal: stored, Name: "a", Operation: OperationRead, Deny: true})
		must(f.SetTopicPermission(t.Context(), "admin", TopicPermission{stored, "/", "a", "^{username}$", ""}))
		f.ok(f.SetMQTTACL(t.Context(), "admin", "/", MQTTACL{stored: {{MQTTWrite, "own"}}}))
		got := []bool{p.May(Read, QueueNamed("x")), p.May(Read, TopicNamed("y")), p.HasTag(TagAdministrator), p.MaySendAs([]byte(stored))}
		if slices.Contains(got, !isOwn) {
			t.Errorf("the grants of %s: %v", stored, got)
		}
		if p.May(Read, QueueNamed("a")) || p.MayUseKey(Publish, "a", "other") || p.AllowMQTTPublish([]byte("other")) == nil || !slices.Contains(p.Aliases(), stored) {
			t.Errorf("a restriction of %s is bypassed", stored)
		}
		f.ok(errors.Join(p.AllowKey(Publish, "a", stored), p.AllowMQTTPublish([]byte("own"))))
	}
}

func TestExternalUsersGetNothingOfSimilarNames(t *testing.T) {
	t.Parallel()
	directory, service := &testBackend{name: "ldap"}, &testBackend{name: "http"}
	f := openFixture(t, logstore.Options{FS: vfs.NewMem()}, directory, service)
	f.addUser("kim")
	for name, id := range map[string]Identity{"kim": directory.user("\u212Aim"), AnonymousName: directory.user("Anonymous"), GuestName: directory.user("Guest")} {
		must(f.SetPermission(t.Context(), "admin", everything(name, "/")))
		if p := must(f.Enter(id, "/", "")); p.May(Read, QueueNamed("x")) || p.HasName(name) {
			t.Errorf("%s passes for %s", id.Name, name)
		}
	}
	if must(f.Enter(service.user("Kim"), "/", "")).HasName("kim") {
		t.Error("a service's names ignore case")
	}
}

func TestDirectoryUsersAreDistinguishedFromDeletedOnes(t *testing.T) {
	t.Parallel()
	b := &testBackend{name: "only passwords"}
	f := openFixture(t, logstore.Options{FS: vfs.NewMem()}, b)
	local := f.permit("ann", ".*", ".*", ".*")
	enter := func(entry string) *Principal {
		id := b.user("Ann")
		id.External.ID = entry
		return must(f.Enter(id, "/", ""))
	}
	owner := enter("1")
	for old, want := range map[string]bool{"": false, "1": false, "2": true} { // older releases stored no ID
		if must(enter(old).HasLeftDirectory(owner)) != want {
			t.Errorf("the entry %q: want %v", old, want)
		}
	}
	b.withdrawn.Store("bob", true)
	if owner.IsDeleted() || must(owner.HasLeftDirectory(local)) || !must(f.Resume(b.user("bob"), "/", "").HasLeftDirectory(local)) {
		t.Error("only bob has left")
	}
	f.ok(f.DeleteUser(t.Context(), "admin", "ann"))
	f.permit("ann", ".*", ".*", ".*")
	if !owner.IsDeleted() || enter("1").IsDeleted() {
		t.Error("a new stored user passes for the deleted one")
	}
}
