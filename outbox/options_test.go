package outbox_test

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/polylog-broker/polylog/outbox"
	"github.com/polylog-broker/polylog/outbox/outboxkafka"
)

func TestTablesMayLieInAnotherSchema(t *testing.T) {
	t.Parallel()
	for _, d := range databases {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			f, schema := newFixture(t, d, d.create(t)), "main"
			if d.server != nil {
				schema = "other_" + strings.ReplaceAll(outbox.NewID(), "-", "")
				f.exec("CREATE SCHEMA " + schema)
			}
			var err error
			f.box, err = outbox.New(f.db, outbox.Options{Table: schema + ".letters"})
			check(t, err)
			inbox, err := outbox.NewInbox(f.db, "test", outbox.InboxOptions{Table: schema + ".seen", Keep: time.Millisecond, CleanInterval: 10 * time.Millisecond})
			check(t, err)
			for range 2 {
				check(t, f.box.CreateTables(f.ctx))
				check(t, inbox.CreateTables(f.ctx))
			}
			s, seq := f.poison(relayOptions{KeepSent: time.Millisecond, CleanInterval: 10 * time.Millisecond})
			check(t, f.box.GiveUp(f.ctx, seq))
			f.await("the sent row is removed", func() bool { return f.box.Counters().Removed == 1 })
			equal(t, s.ids("k"), "behind")
			equal(t, f.strings("SELECT message_id FROM "+schema+".letters"), "poison")
			equal(t, []bool{f.once(inbox, "id"), f.once(inbox, "id")}, true, false)
			f.background(func(ctx context.Context) error { inbox.Clean(ctx); return nil })
			f.await("the id is removed", func() bool { return inbox.Counters().Removed == 1 })
		})
	}
}

func TestPriorityAndTTLReachTheQueue(t *testing.T) {
	onEachProtocol(t, protocols, func(f *fixture, l link) {
		ch := f.channel(l)
		q := f.queue(ch, amqp.Table{"x-max-priority": 5})
		f.publish(outbox.Message{ID: "plain", Topic: q, Key: "k"}, outbox.Message{ID: "urgent", Topic: q, Key: "k", Priority: 3, TTL: time.Hour})
		f.relay(f.sender(l), relayOptions{})
		f.awaitSent(2)
		got := f.drain(ch, q)
		equal(f, idsOf(got), "urgent", "plain")
		equal[any](f, []any{got[0].Priority, got[0].Expiration, got[1].Expiration}, uint8(3), "3600000", "")
	})
}

// logged is a log that a test can search.
type logged struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logged) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// awaitLogged runs a function with a logger until that has got the words.
func (f *fixture) awaitLogged(words string, run func(context.Context, *outbox.Inbox[any], *slog.Logger) error) {
	f.Helper()
	var l logged
	log := slog.New(slog.NewTextHandler(&l, nil))
	inbox, err := outbox.NewInbox(f.db, "test", outbox.InboxOptions{Logger: log})
	check(f, err)
	defer f.background(func(ctx context.Context) error { return run(ctx, inbox, log) })()
	f.await("the log has "+words, func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return strings.Contains(l.text.String(), words)
	})
}

func TestAWrongPasswordQueueOrTopicIsLogged(t *testing.T) {
	onEachProtocol(t, protocols[:2], func(f *fixture, l link) {
		missing := outbox.NewID()
		consume := func(l link) func(context.Context, *outbox.Inbox[any], *slog.Logger) error {
			return func(ctx context.Context, inbox *outbox.Inbox[any], _ *slog.Logger) error {
				return l.consume(ctx, inbox, missing, f.note)
			}
		}
		f.awaitLogged(missing, consume(l))

		wrong := link{URL: strings.Replace(l.URL, "guest:guest", "guest:wrong", 1)}
		sender, consumer, reason := f.sender(wrong), consume(wrong), "(403)"
		if l.Kafka != "" {
			login := []kgo.Opt{kgo.SeedBrokers(l.Kafka), kgo.SASL(plain.Auth{User: "guest", Pass: "wrong"}.AsMechanism())}
			s, err := outboxkafka.NewSender(login...)
			check(f, err)
			f.Cleanup(s.Close)
			sender, reason = s, "SASL_AUTHENTICATION_FAILED"
			consumer = func(ctx context.Context, inbox *outbox.Inbox[any], _ *slog.Logger) error {
				return outboxkafka.Consume(ctx, inbox, func(context.Context, any, *kgo.Record) error { return nil },
					append(login, kgo.ConsumerGroup(missing), kgo.ConsumeTopics(missing))...)
			}
		}
		f.awaitLogged(reason, consumer)
		f.publish(outbox.Message{Topic: missing})
		f.awaitLogged(reason, func(ctx context.Context, _ *outbox.Inbox[any], log *slog.Logger) error {
			return f.box.Relay(ctx, sender, relayOptions{Logger: log, SendTimeout: 3 * time.Second})
		})
	})
}

func TestARefusalIsLoggedWithItsTopic(t *testing.T) {
	onEachDatabase(t, func(f *fixture) {
		f.publish(outbox.Message{Topic: "typo"})
		refuser := &scripted{answer: func(outbox.Message) error { return outbox.ErrRefused }}
		f.awaitLogged("topic=typo", func(ctx context.Context, _ *outbox.Inbox[any], log *slog.Logger) error {
			return f.box.Relay(ctx, refuser, relayOptions{Logger: log})
		})
	})
}
