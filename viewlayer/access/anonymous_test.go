package access

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func anonymousIn(protocol string) Identity {
	return Identity{Name: AnonymousName, Anonymous: true, Protocol: protocol}
}

func TestConfiguredLoginsEndAnonymousAccess(t *testing.T) {
	t.Parallel()
	for name, configure := range map[string]func(*Options){
		"users":  func(o *Options) { o.Guest = nil },
		"tokens": func(o *Options) { o.HasTokens = true },
	} {
		o := newFixture(t).opts
		o.Anonymous.Allowed = []string{"mqtt"}
		configure(&o)
		table := must(Open(o))
		if _, err := table.Enter(anonymousIn("kafka"), "/", ""); !errors.Is(err, ErrNeedsLogin) || table.HasTag(anonymousIn("kafka"), TagMonitoring) {
			t.Errorf("with %s, a Kafka client gets %v", name, err)
		}
		if p, err := table.Enter(anonymousIn("mqtt"), "/", ""); err != nil || !p.May(Put, QueueNamed("q")) || p.mayCapture() {
			t.Errorf("with %s, an allowed client has other rights than the default ones: %v", name, err)
		}
	}
}

func TestTheFirstUserEndsOpenAnonymousConnectionsForGood(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	f := openFixture(t, logstore.Options{FS: disk})
	must(f.SetVhost(t.Context(), "admin", Vhost{Name: "no login"}))
	p, told := must(f.Enter(anonymousIn("stomp"), "/", "")), make(chan struct{}, 8)
	defer p.Watch(func() { told <- struct{}{} })()
	f.addUser("ann")
	if <-told; !errors.Is(p.Err(), ErrNeedsLogin) {
		t.Errorf("the connection goes on: %v", p.Err())
	}
	f.ok(f.DeleteUser(t.Context(), "admin", "ann"))
	restarted := openFixture(t, logstore.Options{FS: disk.Snapshot().Crash(vfs.CrashPlan{Kind: vfs.DropUnsynced})})
	if p.Err() == nil || restarted.MayEnter(anonymousIn("stomp"), "/") {
		t.Error("deleting the last user admits anonymous clients again")
	}
}

func TestAnonymousClientsOfAReplacedRabbitMQDependOnGuest(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	for name, limit := range map[string]func(*Table){
		"deleting it":  func(x *Table) { must(0, x.DeleteUser(ctx, "admin", GuestName)) },
		"a permission": func(x *Table) { must(x.SetPermission(ctx, "admin", Permission{GuestName, "/", "", ".*", ".*"})) },
		"a topic permission": func(x *Table) {
			must(x.SetTopicPermission(ctx, "admin", TopicPermission{GuestName, "/", MQTTExchange, "^a", ".*"}))
		},
		"a new password": func(x *Table) {
			must(x.SetUser(ctx, "admin", GuestName, func(u *User, _ bool) error { u.Hash = "other"; return nil }))
		},
	} {
		f := newFixture(t)
		f.addUser("ann")
		o := f.opts
		o.Anonymous = AnonymousOptions{AsGuest: []string{"mqtt"}, IsGuestPassword: func(u User) bool { return u.Hash == "hash" }}
		table := must(Open(o))
		p := must(table.Enter(anonymousIn("mqtt"), "/", ""))
		if limit(table); p.Err() == nil || table.MayEnter(anonymousIn("kafka"), "/") {
			t.Errorf("they stay after %s", name)
		}
	}
}

// The model: anonymous clients have the default rights while there is no login or their protocol is
// allowed, until they get a grant. Otherwise they enter only by a grant in their own name.
func TestAnonymousRightsMatchTheModelInEveryOrder(t *testing.T) {
	t.Parallel()
	for _, s := range seed.Draw(40) {
		seed.Tell(t, s)
		r, ctx, f := rand.New(rand.NewPCG(s, 0)), t.Context(), newFixture(t)
		f.opts.Anonymous.Allowed = []string{"mqtt"}
		steps := map[string]func(){
			"user":          func() { f.addUser("ann") },
			"deleted user":  func() { f.addUser("bob"); f.ok(f.DeleteUser(ctx, "admin", "bob")) },
			"deleted guest": func() { f.ok(f.DeleteUser(ctx, "admin", GuestName)) },
			"everyone":      func() { f.addACL(ACL{Principal: Everyone, Name: "shared", Operation: OperationRead}) },
			"own":           func() { f.addACL(ACL{Principal: AnonymousName, Name: "public", Operation: OperationRead}) },
			"elsewhere":     func() { must(f.SetPermission(ctx, "admin", everything(AnonymousName, "other"))) },
		}
		order, done := sortedKeys(steps), []string{}
		r.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
		open := map[string]*Principal{"kafka": f.Principal(anonymousIn("kafka"), "/", ""), "mqtt": f.Principal(anonymousIn("mqtt"), "/", "")}
		for _, step := range order {
			steps[step]()
			done = append(done, step)
			has := func(step string) bool { return slices.Contains(done, step) }
			for protocol, early := range open {
				hasDefault := protocol == "mqtt" && !has("own") && !has("elsewhere")
				for name, want := range map[string]bool{
					"private": hasDefault, "public": hasDefault || has("own"),
					"shared": hasDefault || has("everyone") && (protocol == "mqtt" || has("own")),
				} {
					late := f.Principal(anonymousIn(protocol), "/", "")
					if early.May(Read, TopicNamed(name)) != want || late.May(Read, TopicNamed(name)) != want {
						t.Fatalf("after %q, reading %s by %s is not %v", done, name, protocol, want)
					}
				}
			}
		}
	}
}
