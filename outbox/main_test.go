package outbox_test

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	_ "github.com/mattn/go-sqlite3"

	"github.com/polylog-broker/polylog/outbox"
	"github.com/polylog-broker/polylog/outbox/internal/testbed"
)

// database is a database with the library that reaches it. The build tag soak adds the servers.
type database struct {
	name   string
	create func(t testing.TB) (dsn string)
	open   func(dsn string) (db *outbox.DB[any], close func(), err error)
	server func() (*testbed.Database, error) // starts a server of the test's own; nil for SQLite
}

var databases = []database{{
	name: "sqlite",
	create: func(t testing.TB) string {
		return "file:" + filepath.Join(t.TempDir(), "db") + "?_journal_mode=WAL&_busy_timeout=60000"
	},
	open: openSQL("sqlite3", outbox.SQLite),
}}

func openSQL(driver string, dialect outbox.Dialect) func(string) (*outbox.DB[any], func(), error) {
	return func(dsn string) (*outbox.DB[any], func(), error) {
		db, err := sql.Open(driver, dsn)
		if err != nil {
			return nil, nil, err
		}
		db.SetMaxIdleConns(16)
		return outbox.Untyped(outbox.SQL(db, dialect)), func() { db.Close() }, nil
	}
}

var (
	polylogBinary = sync.OnceValues(testbed.PolylogBinary)
	servers       sync.Map // its keys are the processes that several tests share
)

func startPolylog() (*testbed.Broker, error) {
	binary, err := polylogBinary()
	if err != nil {
		return nil, err
	}
	return testbed.Polylog(binary, "--set", "amqp.message_max=1MiB")
}

// shared returns a function that starts a server at its first call. The server ends with the tests.
func shared[S interface{ Close() }](start func() (S, error)) func() (S, error) {
	return sync.OnceValues(func() (S, error) {
		s, err := start()
		if err == nil {
			servers.Store(s, nil)
		}
		return s, err
	})
}

func TestMain(m *testing.M) {
	if role := os.Getenv(roleVar); role != "" {
		fmt.Println(play(role))
		os.Exit(1)
	}
	m.Run()
	for s := range servers.Range {
		s.(interface{ Close() }).Close()
	}
}

// fixture is an empty database with an outbox, an inbox and a table notes for the tests' own work.
type fixture struct {
	testing.TB
	ctx   context.Context
	dsn   string
	db    *outbox.DB[any]
	box   *outbox.Outbox[any]
	inbox *outbox.Inbox[any]
	log   *slog.Logger
}

func newFixture(t testing.TB, d database, dsn string) *fixture {
	f := connect(t, d, dsn)
	check(t, f.box.CreateTables(f.ctx))
	check(t, f.inbox.CreateTables(f.ctx))
	f.exec("CREATE TABLE notes (note VARCHAR(255) NOT NULL)")
	return f
}

// otherProcess returns a fixture that shares only the database with f.
func (f *fixture) otherProcess(d database) *fixture { return connect(f.TB, d, f.dsn) }

// connect returns a fixture without creating tables.
func connect(t testing.TB, d database, dsn string) *fixture {
	db, closeDB, err := d.open(dsn)
	check(t, err)
	t.Cleanup(closeDB)
	f := &fixture{TB: t, ctx: t.Context(), dsn: dsn, db: db, log: slog.New(slog.NewTextHandler(t.Output(), nil))}
	f.box, err = outbox.New(db, outbox.Options{})
	check(t, err)
	f.inbox, err = outbox.NewInbox(db, "test", outbox.InboxOptions{Logger: f.log})
	check(t, err)
	return f
}

func onEachDatabase(t *testing.T, test func(*fixture)) { on(t, databases, test) }

func on(t *testing.T, databases []database, test func(*fixture)) {
	t.Parallel()
	for _, d := range databases {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			test(newFixture(t, d, d.create(t)))
		})
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func equal[T comparable](t testing.TB, got []T, want ...T) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func (f *fixture) await(what string, holds func() bool) {
	f.Helper()
	for deadline := time.Now().Add(90 * time.Second); !holds(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			f.Fatalf("waited in vain until %s; the backlog is %+v", what, f.backlog())
		}
	}
}

func (f *fixture) exec(query string, args ...any) {
	f.Helper()
	check(f, f.db.Transact(f.ctx, func(tx any) error { return f.db.Exec(f.ctx, tx, query, args...) }))
}

func (f *fixture) strings(query string, args ...any) (values []string) {
	f.Helper()
	check(f, f.db.Transact(f.ctx, func(tx any) (err error) {
		values, err = f.db.Strings(f.ctx, tx, query, args...)
		return err
	}))
	return values
}

func (f *fixture) note(tx any, note string) error {
	return f.db.Exec(f.ctx, tx, "INSERT INTO notes VALUES (?)", note)
}

func (f *fixture) notes() []string { return f.strings("SELECT note FROM notes ORDER BY note") }

func (f *fixture) publish(messages ...outbox.Message) {
	f.Helper()
	check(f, f.db.Transact(f.ctx, func(tx any) error { return f.box.Publish(f.ctx, tx, messages...) }))
}

func (f *fixture) backlog() outbox.Backlog {
	f.Helper()
	b, err := f.box.Backlog(f.ctx)
	check(f, err)
	return b
}

func (f *fixture) list(state outbox.State) []outbox.Entry {
	f.Helper()
	entries, err := f.box.List(f.ctx, state, 10_000)
	check(f, err)
	return entries
}

// awaitSent waits until the table has so many sent rows.
func (f *fixture) awaitSent(n int) {
	f.Helper()
	f.await(fmt.Sprint(n, " messages are sent"), func() bool { return len(f.list(outbox.Sent)) == n })
}

// background runs a function until stop is called or the test ends.
func (f *fixture) background(run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(f.ctx)
	var done sync.WaitGroup
	done.Go(func() {
		if err := run(ctx); err != nil {
			f.Error(err)
		}
	})
	stop = func() { cancel(); done.Wait() }
	f.Cleanup(stop)
	return stop
}

type relayOptions = outbox.RelayOptions[any]

func (f *fixture) relay(s outbox.Sender, opts relayOptions) (stop func()) {
	opts.Logger = f.log
	return f.background(func(ctx context.Context) error { return f.box.Relay(ctx, s, opts) })
}

// scripted is a broker that answers as a function says, and remembers what it has confirmed.
type scripted struct {
	answer func(outbox.Message) error // nil confirms everything

	mu        sync.Mutex
	confirmed []outbox.Message
}

func (s *scripted) Send(_ context.Context, messages []outbox.Message) []error {
	results := make([]error, len(messages))
	// Backwards, because a sender may take any order.
	for i, m := range slices.Backward(messages) {
		if s.answer != nil {
			results[i] = s.answer(m)
		}
		if results[i] == nil {
			s.mu.Lock()
			s.confirmed = append(s.confirmed, m)
			s.mu.Unlock()
		}
	}
	return results
}

func (s *scripted) messages() []outbox.Message {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.confirmed)
}

// ids returns the ids of the confirmed messages of a key.
func (s *scripted) ids(key string) (ids []string) {
	for _, m := range s.messages() {
		if m.Key == key {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// refusing returns an answer that refuses the messages of a topic.
func refusing(topic string) func(outbox.Message) error {
	return func(m outbox.Message) error {
		if m.Topic == topic {
			return fmt.Errorf("%w: never \x00\xff", outbox.ErrRefused)
		}
		return nil
	}
}

// series returns n messages of a key, and their ids.
func series(topic, key string, n int) (messages []outbox.Message, ids []string) {
	for i := range n {
		ids = append(ids, fmt.Sprintf("%s-%04d", key, i))
		messages = append(messages, outbox.Message{ID: ids[i], Topic: topic, Key: key, Body: []byte(ids[i])})
	}
	return messages, ids
}

var quiet = slog.New(slog.DiscardHandler)
