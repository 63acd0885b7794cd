package outbox_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/outbox"
	"github.com/polylog-broker/polylog/outbox/internal/testbed"
)

// killRounds is how often each process is killed. The build tag soak raises it.
var killRounds = 1

// shop runs the roles of kill_roles_test.go with a broker and a database of their own.
type shop struct {
	*fixture
	role              role
	random            *rand.Rand
	service, consumer *testbed.Process
	victims           []*testbed.Process
	kills             int
}

func newShop(t *testing.T, d database, p protocol, control bool) *shop {
	seed, err := strconv.ParseUint(os.Getenv("POLYLOG_SEED"), 10, 64)
	if err != nil && os.Getenv("POLYLOG_SOAK") != "" {
		seed = rand.Uint64()
	}
	t.Logf("POLYLOG_SEED=%d repeats the order and the times of the kills", seed)
	s := &shop{random: rand.New(rand.NewPCG(seed, 0))}
	broker, err := p.start()
	check(t, err)
	s.adopt(t, broker.Process)
	var dsn string
	if d.server == nil {
		dsn = d.create(t)
	} else {
		server, err := d.server()
		check(t, err)
		s.adopt(t, server.Process)
		dsn, err = server.Create("shop")
		check(t, err)
	}
	s.fixture = newFixture(t, d, dsn)
	serial := map[string]string{"sqlite": "INTEGER PRIMARY KEY"}[d.name]
	if serial == "" {
		serial = "SERIAL"
	}
	for _, table := range []string{"booked", "billed", "filed"} {
		s.exec("CREATE TABLE " + table + " (n " + serial + ", what VARCHAR(64))")
	}
	s.exec("CREATE TABLE customers (name VARCHAR(8) PRIMARY KEY, orders INTEGER)")
	for c := range customers {
		s.exec("INSERT INTO customers VALUES (?, 0)", fmt.Sprint(c))
	}
	ch := s.channel(p.link(broker))
	s.role = role{Database: d.name, DSN: dsn, Link: p.link(broker), Orders: s.queue(ch, nil), Receipts: s.queue(ch, nil), Control: control}
	s.service, s.consumer = s.start("service"), s.start("consumer")
	if !control {
		s.start("relay")
		s.start("relay")
	}
	return s
}

func (s *shop) adopt(t testing.TB, p *testbed.Process) {
	s.victims = append(s.victims, p)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("%s printed:\n%s", p.Name, p.Log())
		}
		p.Close()
	})
}

func (s *shop) start(name string) *testbed.Process {
	r := s.role
	r.Name = name
	text, err := json.Marshal(r)
	check(s, err)
	self, err := os.Executable()
	check(s, err)
	p, err := testbed.New(name)
	check(s, err)
	s.adopt(s, p)
	p.Args, p.Env = []string{self}, []string{roleVar + "=" + string(text), "GORACE=halt_on_error=1"}
	check(s, p.Start())
	return p
}

// query outlasts the connections that a kill of the database has left in the pool.
func (s *shop) query(query string) (rows []string) {
	s.await("the database answers", func() bool {
		return nil == s.db.Transact(s.ctx, func(tx any) (err error) {
			rows, err = s.db.Strings(s.ctx, tx, query)
			return err
		})
	})
	return rows
}

// rows returns a table's rows in the order of their insertion.
func (s *shop) rows(table string) []string {
	return s.query("SELECT what FROM " + table + " ORDER BY n")
}

func (s *shop) count(from string) int {
	n, err := strconv.Atoi(s.query("SELECT count(*) FROM " + from)[0])
	check(s, err)
	return n
}

// awaitLast waits until a table has n last orders. A backlog may take any time while it shrinks.
func (s *shop) awaitLast(table string, n int) {
	done := func() bool { return s.count(table+" WHERE what LIKE '%last%'") >= n }
	for !done() {
		before := s.count(table)
		s.await("more orders are "+table, func() bool { return s.count(table) > before+100 || done() })
	}
}

// killEach kills each process once, in a random order, each time while orders are being billed.
func (s *shop) killEach() {
	for _, i := range s.random.Perm(len(s.victims)) {
		before := s.count("billed")
		s.await("orders are billed", func() bool { return s.count("billed") > before+10 })
		time.Sleep(time.Duration(s.random.IntN(200)) * time.Millisecond)
		victim := s.victims[i]
		if victim.Exited() {
			s.Fatalf("%s has exited by itself", victim.Name)
		}
		victim.Kill()
		s.kills++
		time.Sleep(time.Duration(s.random.IntN(200)) * time.Millisecond)
		check(s, victim.Start())
	}
}

// tally compares the effects in a table with the booked orders.
type tally struct{ lost, repeated, invented, misordered int }

func (s *shop) tally(table string) (t tally) {
	effects := s.rows(table)
	times, latest := map[string]int{}, map[string]string{}
	for _, order := range s.rows("booked") {
		times[order] = 0
	}
	for _, order := range effects {
		n, booked := times[order]
		customer := strings.Fields(order)[0]
		switch times[order]++; {
		case !booked:
			t.invented++
		case n > 0:
			t.repeated++
		case order < latest[customer]:
			t.misordered++
		}
		latest[customer] = max(latest[customer], order)
	}
	for _, n := range times {
		if n == 0 {
			t.lost++
		}
	}
	return t
}

func TestEachOrderIsBilledOnceAcrossKills(t *testing.T) {
	t.Parallel()
	for _, d := range databases {
		for _, p := range protocols {
			t.Run(d.name+"/"+p.name, func(t *testing.T) {
				t.Parallel()
				s := newShop(t, d, p, false)
				for range killRounds {
					s.killEach()
				}
				s.service.Kill()
				// A last message for each customer comes behind all others and all repeats.
				for c := range customers {
					last := fmt.Sprint(c, " last")
					s.await("a last order is booked", func() bool {
						return nil == s.db.Transact(s.ctx, func(tx any) error {
							err := s.db.Exec(s.ctx, tx, "UPDATE customers SET orders = 0 WHERE name = ?", fmt.Sprint(c))
							if err == nil {
								err = s.db.Exec(s.ctx, tx, "INSERT INTO booked (what) VALUES (?)", last)
							}
							if err != nil {
								return err
							}
							return s.box.Publish(s.ctx, tx, outbox.Message{Topic: s.role.Orders, Key: fmt.Sprint(c), Body: []byte(last)})
						})
					})
				}
				s.awaitLast("filed", customers)
				billed, filed := s.tally("billed"), s.tally("filed")
				t.Logf("%d kills, %d orders, %d duplicates dropped by the inbox; bills %+v, receipts %+v", s.kills,
					s.count("booked"), strings.Count(s.consumer.Output(), duplicateLine), billed, filed)
				equal(t, []tally{billed, filed}, tally{}, tally{})
			})
		}
	}
}
