//go:build soak

package outbox_test

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	_ "github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/polylog-broker/polylog/outbox"
	"github.com/polylog-broker/polylog/outbox/internal/testbed"
	"github.com/polylog-broker/polylog/outbox/outboxpgx"
)

var (
	sharedPostgres = shared(testbed.PostgreSQL)

	postgres = database{"postgres", createIn(sharedPostgres), openSQL("pgx", outbox.PostgreSQL), testbed.PostgreSQL}
	pgx      = database{"pgx", createIn(sharedPostgres), openPool, testbed.PostgreSQL}
	mariaDB  = database{"mariadb", createIn(shared(testbed.MariaDB)), openSQL("mysql", outbox.MySQL), testbed.MariaDB}

	rabbitMQ = protocol{"rabbitmq", false, startRabbitMQ, shared(startRabbitMQ)}
)

func init() {
	databases = append(databases, postgres, pgx, mariaDB)
	protocols = append(protocols, rabbitMQ)
	killRounds = 3
	if n, _ := strconv.Atoi(os.Getenv("OUTBOX_KILL_ROUNDS")); n > 0 {
		killRounds = n
	}
}

func startRabbitMQ() (*testbed.Broker, error) { return testbed.RabbitMQ("max_message_size = 1048576") }

var created atomic.Int64

func createIn(server func() (*testbed.Database, error)) func(testing.TB) string {
	return func(t testing.TB) string {
		s, err := server()
		check(t, err)
		dsn, err := s.Create(fmt.Sprint("test", created.Add(1)))
		check(t, err)
		return dsn
	}
}

func openPool(dsn string) (*outbox.DB[any], func(), error) {
	pool, err := pgxpool.New(context.Background(), dsn+"&pool_max_conns=40")
	if err != nil {
		return nil, nil, err
	}
	return outbox.Untyped(outboxpgx.New(pool)), pool.Close, nil
}

// SQLite has one writer at a time, so its transactions commit in the order of their rows.
func TestALateCommitIsNotPassedOverAndBlocksNothing(t *testing.T) {
	on(t, []database{postgres, pgx, mariaDB}, func(f *fixture) {
		late, err := f.db.Driver().Begin(f.ctx, sql.LevelDefault)
		check(f, err)
		defer f.db.Driver().Rollback(f.ctx, late)
		check(f, f.box.Publish(f.ctx, late, outbox.Message{ID: "late", Topic: "t"}))
		f.publish(outbox.Message{ID: "early", Topic: "t"})
		check(f, f.box.Publish(f.ctx, late, outbox.Message{ID: "late", Topic: "t"}))

		// Starting, sending and removing all go on around the uncommitted rows.
		check(f, f.box.CreateTables(f.ctx))
		s := new(scripted)
		f.relay(s, relayOptions{KeepSent: time.Millisecond, CleanInterval: 10 * time.Millisecond})
		f.await("the early row is removed", func() bool { return f.box.Counters().Removed == 1 })
		check(f, f.db.Driver().Commit(f.ctx, late))
		f.await("the late rows are removed", func() bool { return f.box.Counters().Removed == 3 })
		equal(f, s.ids(""), "early", "late", "late")
	})
}

// The planner's statistics say that nearly all rows are sent, or that the table is empty.
func TestSentRowsAreNotRead(t *testing.T) {
	for _, analyze := range []string{"before", "after"} {
		t.Run("analyzed "+analyze, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t, pgx, pgx.create(t))
			f.exec("ALTER TABLE outbox SET (autovacuum_enabled = false)")
			f.exec("ANALYZE outbox")
			const sent = 200_000
			f.addSentRows(sent)
			behind, _ := series("t", "k", 300)
			f.publish(append([]outbox.Message{{Topic: "bad", Key: "k"}, {Topic: "t", Delay: time.Millisecond}}, behind...)...)
			if analyze == "after" {
				f.exec("ANALYZE outbox")
			}
			stop := f.relay(&scripted{answer: refusing("bad")},
				relayOptions{BatchSize: 20, MaxAttempts: 20, MaxBackoff: time.Millisecond, CleanInterval: 50 * time.Millisecond})
			f.await("all are sent", func() bool { return f.box.Counters().Sent == 301 })
			equal(t, []int64{f.backlog().GivenUp}, 1)
			stop()

			// A backend reports what it has read at the latest when it ends.
			const others = " FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()"
			f = &fixture{TB: t, ctx: f.ctx, dsn: f.dsn}
			db, closeDB, err := postgres.open(f.dsn)
			check(t, err)
			defer closeDB()
			f.db = db
			f.exec("SELECT pg_terminate_backend(pid, 60000)" + others)
			read, err := strconv.Atoi(f.strings(`SELECT seq_tup_read + (SELECT sum(idx_tup_read) FROM pg_stat_user_indexes i
				WHERE i.relid = t.relid) FROM pg_stat_user_tables t WHERE relname = 'outbox'`)[0])
			check(t, err)
			if t.Logf("%d rows and index entries were read", read); read < 301 || read >= sent {
				t.Fail()
			}
		})
	}
}

func (f *fixture) addSentRows(n int) {
	f.exec(`INSERT INTO outbox (state, due_ms, created_ms, slot, body_size, message_id, exchange_name, topic,
		message_key, headers, body) SELECT 4, ms, ms, n % 32, 100, n, '', 't', n % 10000, '', ?
		FROM generate_series(1, CAST(? AS INTEGER)) n, CAST(extract(epoch FROM now()) * 1000 AS BIGINT) ms`, body, n)
}

// counting counts the calls that a listener makes to wake its relay.
type counting struct {
	outbox.Listener
	wakes atomic.Int64
}

func (c *counting) Listen(ctx context.Context, channel string, wake func()) error {
	return c.Listener.Listen(ctx, channel, func() { c.wakes.Add(1); wake() })
}

func TestPostgreSQLNotifiesAtEachCommitAlsoAfterALostConnection(t *testing.T) {
	on(t, []database{postgres, pgx}, func(f *fixture) {
		l := new(counting)
		if l.Listener, _ = f.db.Driver().(outbox.Listener); l.Listener == nil {
			l.Listener = outboxpgx.Listener(f.dsn)
		}
		f.relay(new(scripted), relayOptions{Listener: l})
		for i := range int64(2) {
			f.await("the relay listens", func() bool { return l.wakes.Load() == 2*i+1 })
			f.publish(outbox.Message{Topic: "t"})
			f.await("the relay is woken", func() bool { return l.wakes.Load() == 2*i+2 })
			f.exec("SELECT pg_terminate_backend(pid) FROM pg_stat_activity " +
				"WHERE datname = current_database() AND query LIKE 'LISTEN%'")
		}
	})
}

// The publisher has a DB of its own, so only a notification or a poll can wake the relay.
func TestBehindPgBouncerPollingDelivers(t *testing.T) {
	t.Parallel()
	server, err := sharedPostgres()
	check(t, err)
	bouncer, err := testbed.PgBouncer(server)
	check(t, err)
	t.Cleanup(bouncer.Close)
	dsn, err := bouncer.Create("bounced")
	check(t, err)
	f := newFixture(t, pgx, dsn)
	publisher, s := f.otherProcess(pgx), new(scripted)
	l := &counting{Listener: f.db.Driver().(outbox.Listener)}
	f.relay(s, relayOptions{Listener: l})
	f.await("the relay listens", func() bool { return l.wakes.Load() == 1 })
	messages, ids := series("t", "k", 5)
	for i, m := range messages {
		publisher.publish(m)
		f.awaitSent(i + 1)
	}
	equal(t, s.ids("k"), ids...)
	equal(t, []int64{l.wakes.Load(), int64(f.box.Counters().Outages)}, 1, 0)
}

// A node without a majority answers basic.nack, as it does for a full queue.
func TestALostMajorityIsAnOutage(t *testing.T) {
	t.Parallel()
	binary, err := polylogBinary()
	check(t, err)
	nodes, err := testbed.PolylogCluster(binary)
	for _, n := range nodes {
		t.Cleanup(n.Close)
	}
	check(t, err)
	var fixtures []*fixture
	for _, p := range protocols[:2] {
		f, l := newFixture(t, databases[0], databases[0].create(t)), p.link(nodes[0])
		f.relay(f.sender(l), relayOptions{MaxAttempts: 1, SendTimeout: 20 * time.Second})
		f.publish(outbox.Message{Topic: f.queue(f.channel(l), nil)})
		f.awaitSent(1)
		fixtures = append(fixtures, f)
	}
	nodes[1].Kill()
	nodes[2].Kill()
	for _, f := range fixtures {
		f.publish(outbox.Message{Topic: f.list(outbox.Sent)[0].Topic})
	}
	for _, f := range fixtures {
		f.await("an attempt has failed", func() bool { c := f.box.Counters(); return c.Outages+c.Refused > 0 })
		equal(t, []uint64{f.box.Counters().Refused}, 0)
	}
	check(t, nodes[1].Start())
	for _, f := range fixtures {
		f.awaitSent(2)
	}
}

// The control shows that the kills of TestEachOrderIsBilledOnceAcrossKills can do harm.
func TestWithoutOutboxAndInboxKillsLoseAndRepeatOrders(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		database
		protocol
	}{"pgx/polylog-amqp": {pgx, protocols[0]}, "mariadb/rabbitmq": {mariaDB, rabbitMQ}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShop(t, c.database, c.protocol, true)
			sender := s.sender(s.role.Link)
			for round := 1; round <= 40; round++ {
				if s.killEach(); round < killRounds {
					continue
				}
				// Once a last message is billed, every order that is missing is lost.
				s.service.Kill()
				last := outbox.Message{Topic: s.role.Orders, Body: []byte("last")}
				s.await("a last message is sent", func() bool { return sender.Send(s.ctx, []outbox.Message{last})[0] == nil })
				s.awaitLast("billed", 1)
				s.exec("DELETE FROM billed WHERE what LIKE 'last%'")
				if got := s.tally("billed"); got.lost > 0 && got.repeated > 0 {
					t.Logf("%d kills, %d orders; bills %+v", s.kills, s.count("booked"), got)
					return
				}
				check(t, s.service.Start())
			}
			t.Fatalf("%d kills have not caused both a loss and a repeat: %+v", s.kills, s.tally("billed"))
		})
	}
}
