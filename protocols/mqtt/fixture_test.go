package mqtt

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/gateway/auth"
	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/session"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// broker is a server with everything below it, on a disk in memory. It runs in a bubble of
// testing/synctest, so a test can wait until nothing more happens, and the clock is exact.
type broker struct {
	t *testing.T
	setup
	store    *logstore.Store
	topics   *topic.Catalog
	sessions *session.View
	server   *Server
	table    *access.Table // nil unless setup.rights is set
	stop     func()

	mu     sync.Mutex
	logged []string // by the session view
}

type setup struct {
	disk    *vfs.Mem
	freeMin int64         // the threshold of the disk alarm
	rights  bool          // clients have the rights of a table
	syncing time.Duration // how long a sync takes
	order   logstore.Sequencer
	bucket  bucket.Bucket
	options Options
	view    session.Options
}

// scene runs a test with one broker.
func scene(t *testing.T, f func(*testing.T, *broker), changes ...func(*setup)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { f(t, newBroker(t, changes...)) })
}

func newBroker(t *testing.T, changes ...func(*setup)) *broker {
	b := &broker{t: t, setup: setup{disk: vfs.NewMem(), options: Options{Anonymous: AnonymousLocal}}}
	for _, change := range changes {
		change(&b.setup)
	}
	b.start()
	return b
}

// cluster is three brokers that follow one order.
type cluster struct {
	nodes []*broker
	order *logtest.Order
	dead  sync.Map // by the nodes' names
}

func newCluster(t *testing.T, changes ...func(*setup)) *cluster {
	c := &cluster{order: logtest.New()}
	for _, name := range []string{"n0", "n1", "n2"} {
		c.nodes = append(c.nodes, newBroker(t, func(s *setup) {
			for _, change := range changes {
				change(s)
			}
			s.order, s.view.Node, s.view.Epoch = c.order, name, 1
			s.view.Dead = func(node string, _ uint64) bool {
				_, dead := c.dead.Load(node)
				return dead
			}
		}))
	}
	return c
}

func (b *broker) start() {
	disk := vfs.NewFault(b.disk, func(op vfs.Op) error {
		if op.Kind == vfs.OpSync {
			time.Sleep(b.syncing)
		}
		return nil
	})
	store, err := logstore.Open(logstore.Options{Dir: "log", FS: disk, SegmentBytes: 1 << 20, FreeMin: b.freeMin, Sequencer: b.order, Memory: b.options.Memory, Bucket: b.bucket})
	must(b.t, err)
	newID := func() topic.ID { return topic.ID([]byte(rand.Text())) }
	b.store, b.topics = store, topic.Open(topic.Options{Store: store, Now: time.Now, NewID: newID})
	v, o := b.view, b.options
	v.Router, err = exchange.Open(b.t.Context(), exchange.Options{Topics: b.topics, NewID: newID})
	must(b.t, err)
	v.Topics, v.NewID, v.Logger = b.topics, rand.Text, seed.Logger(b.logf)
	v.Now, v.After, v.Go = time.Now, time.After, func(f func()) { go f() }
	if b.rights {
		b.table = openTable(b.t, store)
		v.Access, o.Logins = b.table, anyPassword{table: b.table}
	} else {
		o.Logins = b.openLogins()
	}
	o.Sessions, o.Version, o.Logger = session.Open(v), "test", seed.Logger(b.t.Logf)
	server := New(o)
	b.sessions, b.server = o.Sessions, server

	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		for ctx.Err() == nil {
			next, _ := o.Sessions.Sweep() // it fails while a test has cut the order
			select {
			case <-ctx.Done():
			case <-time.After(next):
			}
		}
	}()
	// The store closes first, so the connections end as in a crash: they write nothing more.
	b.stop = sync.OnceFunc(func() {
		cancel()
		must(b.t, store.Close())
		o.Sessions.Close()
		_ = server.Drain(ctx)
	})
	b.t.Cleanup(b.stop)
}

func (b *broker) logf(format string, args ...any) {
	b.t.Logf(format, args...)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.logged = append(b.logged, fmt.Sprintf(format, args...))
}

// cutPower restarts the broker with only what it had synced.
func (b *broker) cutPower() {
	disk := b.disk.Snapshot().Crash(vfs.CrashPlan{})
	b.stop()
	b.disk = disk
	b.start()
}

// keys returns the keys of package session that have a prefix.
func (b *broker) keys(prefix string) (keys []string) {
	synctest.Wait()
	b.store.Scan("m/"+prefix, func(key string, _ []byte) bool {
		keys = append(keys, key)
		return true
	})
	return keys
}

func (b *broker) expectNoKeys() {
	b.t.Helper()
	if keys := b.keys(""); len(keys) > 0 {
		b.t.Fatalf("keys are left: %q", keys)
	}
}

// shard returns the first shard of a topic.
func (b *broker) shard(name string) logstore.Shard {
	t, err := b.topics.Find("/", name)
	must(b.t, err)
	return t.Shards[0]
}

// trim removes all records of a topic, as retention would.
func (b *broker) trim(name string) {
	sh := b.shard(name)
	_, end, _ := b.store.Bounds(sh)
	_, err := b.store.Commit(b.t.Context(), logstore.Txn{Do: []logstore.Op{logstore.TrimBefore(sh, end)}})
	must(b.t, err)
}

// pipe returns a connection to the broker that appears to come from an address.
func (b *broker) pipe(from net.IP) net.Conn {
	near, far := net.Pipe()
	go b.server.Handle(addressed{far, from})
	b.t.Cleanup(func() { near.Close() })
	return near
}

type addressed struct {
	net.Conn
	from net.IP
}

func (a addressed) RemoteAddr() net.Addr { return &net.TCPAddr{IP: a.from} }

// openLogins admits anonymous clients, and two users with the password "secret" to two vhosts.
func (b *broker) openLogins() access.Logins {
	c := config.Default()
	c.Vhosts, c.Users = []string{"/", "other"}, nil
	for _, name := range []string{"ann", "02:00:01"} {
		c.Users = append(c.Users, config.User{Name: name, Password: "secret", Vhosts: c.Vhosts})
	}
	logins, err := auth.Open(auth.Options{Store: b.store, Config: c, AnonymousAllowed: []string{"mqtt"}})
	must(b.t, err)
	return logins
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}
