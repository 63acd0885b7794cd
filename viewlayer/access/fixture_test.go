package access

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/internal/extauth"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// fixture is a table with the vhosts "/" and "other", the built-in guest, and the user "filed" of
// the settings file.
type fixture struct {
	*Table
	t     testing.TB
	store *logstore.Store

	mu     sync.Mutex
	logged strings.Builder
}

func newFixture(t testing.TB) *fixture { return openFixture(t, logstore.Options{FS: vfs.NewMem()}) }

func openFixture(t testing.TB, o logstore.Options, backends ...extauth.Backend) *fixture {
	o.Dir, o.SegmentBytes = "log", 4<<20
	f := &fixture{t: t, store: must(logstore.Open(o))}
	f.Table = must(Open(Options{
		Store: f.store, File: "polylog.yaml:3", Vhosts: []string{"/", "other"},
		Users: []User{{Name: "filed"}}, Permissions: []Permission{everything("filed", Everyone)},
		Guest: &User{Name: GuestName, Tags: []string{TagAdministrator}, Hash: "hash"},
		Now:   time.Now, AfterFunc: time.AfterFunc, Logger: slog.New(slog.NewTextHandler(f, nil)),
	}))
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	if backends != nil {
		f.opts.Backends, f.opts.RoleGrants = extauth.New(testRecheck, time.Second, backends...), testRoleGrants
		running.Go(func() { f.Backends().Run(ctx) })
	}
	running.Go(func() { f.Run(ctx) })
	t.Cleanup(func() { stop(); running.Wait(); f.store.Close() })
	return f
}

func (f *fixture) Write(p []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.logged.Write(p)
}

func (f *fixture) lines() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.logged.String()
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (f *fixture) ok(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) addUser(name string, tags ...string) {
	must(f.SetUser(f.t.Context(), "admin", name, func(u *User, _ bool) error { u.Tags = tags; return nil }))
}

// permit adds a user with a permission in "/".
func (f *fixture) permit(name, configure, write, read string) *Principal {
	f.addUser(name)
	must(f.SetPermission(f.t.Context(), "admin", Permission{name, "/", configure, write, read}))
	return f.enter(name)
}

// addACL fills in the usual vhost, host and kind.
func (f *fixture) addACL(a ACL) {
	f.t.Helper()
	if a.Vhost = "/"; a.Host == "" {
		a.Host = Everyone
	}
	if a.Kind == "" {
		a.Kind = KindTopic
	}
	f.ok(f.AddACLs(f.t.Context(), "admin", []ACL{a}))
}

func (f *fixture) enter(name string) *Principal {
	return must(f.Enter(Identity{Name: name, Host: "127.0.0.1"}, "/", "device.1"))
}

// has checks all rights of a principal on a resource, among those that mean something for its kind.
func (f *fixture) has(p *Principal, r Resource, want Right) {
	f.t.Helper()
	meant := allRights &^ (Publish | ClusterAction | IdempotentWrite)
	if r.Kind == KindExchange {
		meant = meant&^(Take|Put|AlterConfigs|DescribeConfigs) | Publish
	}
	var got Right
	for right := Right(1); right <= DescribeConfigs; right <<= 1 {
		if right&meant != 0 && p.May(right, r) {
			got |= right
		}
	}
	if got != want&meant {
		f.t.Errorf("%s has on %v: %v; want: %v", p.Name(), r, got, want&meant)
	}
}
