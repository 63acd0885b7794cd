package access

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func is[E error](err error) bool {
	_, found := errors.AsType[E](err)
	return found
}

func TestChangesSurviveAPowerCutAndNameTheirAuthor(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	f := openFixture(t, logstore.Options{FS: disk})
	f.permit("app", "", "", "^r")
	f.ok(f.DeleteUser(t.Context(), "admin", GuestName))
	for _, line := range []string{`\"admin\" created the user \"app\"`, `\"admin\" set the permission of \"app\"`, `\"admin\" deleted the user \"guest\"`} {
		if !strings.Contains(f.lines(), line) {
			t.Errorf("the log lacks %s:\n%s", line, f.lines())
		}
	}
	after := openFixture(t, logstore.Options{FS: disk.Snapshot().Crash(vfs.CrashPlan{Kind: vfs.DropUnsynced})})
	after.has(after.enter("app"), QueueNamed("r"), Consume|describing)
	if _, found := after.User(GuestName); found {
		t.Error("guest is back")
	}
}

func TestTheSettingsFileCannotBeChanged(t *testing.T) {
	t.Parallel()
	f, ctx := newFixture(t), t.Context()
	_, user := f.SetUser(ctx, "admin", "filed", func(u *User, _ bool) error { u.Hash = "x"; return nil })
	_, permission := f.SetPermission(ctx, "admin", Permission{User: "filed", Vhost: "/"})
	for _, err := range []error{user, permission, f.DeleteUser(ctx, "admin", "filed"), f.DeleteVhost(ctx, "admin", "other")} {
		if !is[*FixedError](err) || !strings.Contains(err.Error(), "polylog.yaml:3") {
			t.Errorf("got %v", err)
		}
	}
	if must(f.SetPermission(ctx, "admin", everything("filed", "/"))) || f.HasLogins() {
		t.Error("a change without effect has written something")
	}
}

func TestBadRowsAreRefused(t *testing.T) {
	t.Parallel()
	f, ctx := newFixture(t), t.Context()
	for _, name := range []string{"", AnonymousName, Everyone, TokenPrefix + "x", "\xff", strings.Repeat("n", 256)} {
		if _, err := f.SetUser(ctx, "admin", name, func(*User, bool) error { return nil }); !is[*InvalidError](err) {
			t.Errorf("the user %q: %v", name, err)
		}
	}
	for _, pattern := range []string{"(", strings.Repeat("a", patternMax+1)} {
		if _, err := f.SetPermission(ctx, "admin", Permission{User: GuestName, Vhost: "/", Read: pattern}); !is[*InvalidError](err) {
			t.Errorf("the pattern %.9q: %v", pattern, err)
		}
	}
	if _, err := f.SetPermission(ctx, "admin", everything("nobody", "/")); !is[*NotFoundError](err) || f.HasLogins() {
		t.Errorf("a permission without a user: %v", err)
	}
}

func TestGuestKeepsItsOtherRightsWhenTheLogReplacesIt(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.ok(f.DeletePermission(t.Context(), "admin", GuestName, "other"))
	p := f.enter(GuestName)
	if u, _ := f.User(GuestName); !p.IsUnrestricted() || !p.HasTag(TagMonitoring) || u.Hash != "hash" || p.MayEnter("other") {
		t.Errorf("guest is %+v with %+v", u, f.Permissions(GuestName, ""))
	}
}

func TestGrantsGoWithTheirUserOrVhost(t *testing.T) {
	t.Parallel()
	f, ctx := newFixture(t), t.Context()
	f.permit("app", ".*", ".*", ".*")
	must(f.SetVhost(ctx, "app", Vhost{Name: "new"}))
	inNew := must(f.Enter(Identity{Name: "app"}, "new", ""))
	f.ok(f.DeleteVhost(ctx, "app", "new"))
	if _, err := f.SetVhost(ctx, "admin", Vhost{Name: "new"}); err == nil || !is[*NotFoundError](inNew.Err()) {
		t.Errorf("while its content is deleted, the vhost can be created (%v) or used (%v)", err, inNew.Err())
	}
	f.ok(f.ForgetVhost(ctx, f.DeletingVhosts()[0]))
	must(f.SetVhost(ctx, "admin", Vhost{Name: "new"}))
	f.ok(f.DeleteUser(ctx, "admin", "app"))
	if f.addUser("app"); len(f.Permissions("app", "")) > 0 {
		t.Errorf("a new user of that name has %+v", f.Permissions("app", ""))
	}
}

func TestAVhostWithMoreGrantsThanOneTransactionHoldsIsDeleted(t *testing.T) {
	f := newFixture(t)
	must(f.SetVhost(t.Context(), "admin", Vhost{Name: "large"}))
	acls := make([]ACL, removedAtOnce)
	for round := range 2 {
		for i := range acls {
			acls[i] = ACL{Principal: "app", Vhost: "large", Host: Everyone, Kind: KindTopic, Name: fmt.Sprint(round, "-", i), Operation: OperationRead}
		}
		f.ok(f.AddACLs(t.Context(), "admin", acls))
	}
	f.ok(f.DeleteVhost(t.Context(), "admin", "large"))
	if !f.rows.hasUserOrGrant() {
		t.Fatal("one transaction removed all grants")
	}
	if f.ok(f.ForgetVhost(t.Context(), "large")); f.rows.hasUserOrGrant() || len(f.DeletingVhosts()) > 0 {
		t.Errorf("grants or the vhost are left; being deleted: %q", f.DeletingVhosts())
	}
}

// nodeAndLaggingNode makes a change on one node. The other gets it only after some time.
func nodeAndLaggingNode(t *testing.T, change func(here *fixture)) (here, there *fixture) {
	order := logtest.New()
	lagging := order.Node()
	here = openFixture(t, logstore.Options{FS: vfs.NewMem(), Sequencer: order})
	there = openFixture(t, logstore.Options{FS: vfs.NewMem(), Sequencer: lagging})
	lagging.Hold()
	change(here)
	time.AfterFunc(catchUpLimit/2, lagging.Release)
	return here, there
}

func TestOtherNodesFollowAChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, there := nodeAndLaggingNode(t, func(here *fixture) { here.permit("app", "", "", ".*") })
		p := there.enter("app") // waits for the user, instead of refusing

		var reported atomic.Bool
		defer p.Watch(func() { reported.Store(true) })()
		there.has(p, QueueNamed("q"), Consume|describing)
		here.ok(here.DeleteUser(t.Context(), "admin", "app"))
		if synctest.Wait(); !reported.Load() || p.Err() == nil {
			t.Errorf("told: %v, error: %v", reported.Load(), p.Err())
		}
		there.has(p, QueueNamed("q"), 0)
	})
}

func TestAChangeIsNotRefusedForARowThatTheNodeLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, there := nodeAndLaggingNode(t, func(here *fixture) { here.addUser("app") })
		must(there.SetPermission(t.Context(), "admin", everything("app", "/")))
		synctest.Wait()
		here.has(here.enter("app"), QueueNamed("q"), allRights)
	})
}

func TestATokensExpiryIsTold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		token := &Token{Expires: time.Now().Add(time.Hour), Scopes: []Scope{{Permission: "read", Vhost: "*", Name: "*"}}}
		p := must(newFixture(t).Enter(Identity{Name: TokenPrefix + "x", Token: token}, "/", ""))
		reported := make(chan error, 1)
		defer p.Watch(func() { reported <- p.Err() })()
		if err := <-reported; !errors.Is(err, ErrExpired) || !time.Now().Equal(token.Expires) {
			t.Errorf("at %v: %v", time.Now(), err)
		}
	})
}

func TestAnUnreadableRowAdmitsOnlyTheSettingsFile(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	p := f.permit("app", ".*", ".*", ".*")
	must(f.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.Put(aclPrefix+"x", []byte(`{"deny":true}`))}}))
	if f.enter("filed"); p.Err() == nil {
		t.Error("a row that may be a deny is passed over")
	}
}
