//go:build soak

package outbox_test

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/outbox"
)

// BenchmarkPostgreSQL measures with pgx and Polylog's AMQP, all on this machine and all syncing to
// the disk: first with an empty table, then with a million sent rows. Run it with -benchtime 1x.
func BenchmarkPostgreSQL(b *testing.B) {
	broker, err := sharedPolylog()
	check(b, err)
	for _, sent := range []int{0, 1_000_000} {
		f := newFixture(b, pgx, pgx.create(b))
		l := link{URL: broker.URL}
		bench := speed{f, f.sender(l), f.queue(f.channel(l), nil)}
		f.addSentRows(sent)
		f.exec("ANALYZE outbox")
		f.exec("CHECKPOINT")
		name := fmt.Sprint("sent=", sent, "/")
		b.Run(name+"idle", bench.idle)
		b.Run(name+"relay-alone", bench.drain)
		b.Run(name+"100-a-transaction", func(b *testing.B) { bench.flow(b, 4, 100) })
		b.Run(name+"1-a-transaction", func(b *testing.B) { bench.flow(b, 32, 1) })
	}
}

var body = make([]byte, 100)

type speed struct {
	*fixture
	sender outbox.Sender
	topic  string
}

var keys atomic.Int64

// messages returns n messages, spread over 10,000 keys.
func (s speed) messages(n int) []outbox.Message {
	messages := make([]outbox.Message, n)
	for i := range messages {
		messages[i] = outbox.Message{Topic: s.topic, Key: fmt.Sprint(keys.Add(1) % 10_000), Body: body}
	}
	return messages
}

func (s speed) awaitConfirms() {
	for c := s.box.Counters(); c.Sent < c.Published; c = s.box.Counters() {
		time.Sleep(time.Millisecond)
	}
}

// measure returns a function that reports the throughput since this call, and the processor time
// that each message took in this process, in PostgreSQL and in Polylog.
func (s speed) measure(b *testing.B) func() {
	database, _ := sharedPostgres()
	broker, _ := sharedPolylog()
	spent := func() []time.Duration {
		var own syscall.Rusage
		check(b, syscall.Getrusage(syscall.RUSAGE_SELF, &own))
		return []time.Duration{time.Duration(own.Utime.Nano() + own.Stime.Nano()), database.ProcessorTime(), broker.ProcessorTime()}
	}
	sent, before, began := s.box.Counters().Sent, spent(), time.Now()
	return func() {
		count := float64(s.box.Counters().Sent - sent)
		report(b, count/time.Since(began).Seconds(), "msg/s")
		for i, now := range spent() {
			report(b, float64((now-before[i]).Microseconds())/count, []string{"µs-go", "µs-postgres", "µs-polylog"}[i])
		}
	}
}

// drain measures a relay that finds a backlog.
func (s speed) drain(b *testing.B) {
	s.publish(s.messages(50_000)...)
	defer s.measure(b)()
	defer s.relay(s.sender, relayOptions{})()
	s.awaitConfirms()
}

// flow measures from the first publish to the last confirm, while writers publish for 3 s.
func (s speed) flow(b *testing.B, writers, perTransaction int) {
	defer s.measure(b)()
	defer s.relay(s.sender, relayOptions{})()
	began := time.Now()
	var all sync.WaitGroup
	for range writers {
		all.Go(func() {
			for time.Since(began) < 3*time.Second {
				s.publish(s.messages(perTransaction)...)
			}
		})
	}
	all.Wait()
	s.awaitConfirms()
}

// timed reports when the broker has confirmed.
type timed struct {
	outbox.Sender
	confirmed chan time.Time
}

func (t timed) Send(ctx context.Context, messages []outbox.Message) []error {
	defer func() { t.confirmed <- time.Now() }()
	return t.Sender.Send(ctx, messages)
}

// idle measures from the call of Commit to the broker's confirm. Only PostgreSQL wakes the relay.
func (s speed) idle(b *testing.B) {
	sender := timed{s.sender, make(chan time.Time, 1)}
	defer s.relay(sender, relayOptions{})()
	var took []float64
	for range 101 {
		time.Sleep(45 * time.Millisecond)
		tx, err := s.db.Driver().Begin(s.ctx, sql.LevelDefault)
		check(b, err)
		check(b, s.box.Publish(s.ctx, tx, s.messages(1)...))
		began := time.Now()
		check(b, s.db.Driver().Commit(s.ctx, tx))
		took = append(took, (<-sender.confirmed).Sub(began).Seconds()*1000)
	}
	took = slices.Sorted(slices.Values(took[1:])) // the first message opens the connections
	report(b, took[49], "ms-median")
	report(b, took[98], "ms-p99")
}

func report(b *testing.B, value float64, unit string) {
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(value, unit)
}
