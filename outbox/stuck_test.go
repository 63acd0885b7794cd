package outbox_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/outbox"
	"github.com/polylog-broker/polylog/outbox/outboxamqp"
	"github.com/polylog-broker/polylog/outbox/outboxhttp"
)

// poison holds up the key k for an hour, with a message that waits behind the failing one.
func (f *fixture) poison(opts relayOptions) (s *scripted, seq int64) {
	s = &scripted{answer: refusing("typo")}
	f.publish(outbox.Message{ID: "poison", Topic: "typo", Key: "k", Body: []byte("body")}, outbox.Message{ID: "behind", Topic: "t", Key: "k"})
	opts.ImmediateRetries, opts.MinBackoff = -1, time.Hour
	f.relay(s, opts)
	f.await("the key is held", func() bool { return f.backlog().Held == 1 })
	return s, f.list(outbox.Failing)[0].Seq
}

func TestAKeyGoesOnWhenItsFailingRowIsRemovedByHand(t *testing.T) {
	t.Parallel()
	for _, statement := range []string{"DELETE FROM outbox", "UPDATE outbox SET state = 5"} {
		t.Run(statement[:6], func(t *testing.T) {
			onEachDatabase(t, func(f *fixture) {
				s, _ := f.poison(relayOptions{CleanInterval: 20 * time.Millisecond})
				f.exec(statement + " WHERE topic = 'typo'")
				f.publish(outbox.Message{ID: "later", Topic: "t", Key: "k"})
				f.awaitSent(2)
				f.publish(outbox.Message{ID: "last", Topic: "t", Key: "k"})
				f.awaitSent(3)
				equal(f, s.ids("k"), "behind", "later", "last")
			})
		})
	}
}

func TestAnOperatorGivesAMessageUp(t *testing.T) {
	onEachDatabase(t, func(f *fixture) {
		var calls atomic.Int64
		s, seq := f.poison(relayOptions{OnGiveUp: func(_ context.Context, tx any, e outbox.Entry) error {
			if calls.Add(1) == 1 {
				panic("not yet")
			}
			return f.note(tx, e.ID+" "+string(e.Body))
		}})
		if err := f.box.GiveUp(f.ctx, f.list(outbox.Held)[0].Seq); !errors.Is(err, outbox.ErrNotFound) {
			f.Fatalf("giving up a held message: %v", err)
		}
		check(f, f.box.GiveUp(f.ctx, seq))
		f.await("the failed callback has led to another attempt", func() bool { return f.list(outbox.Failing)[0].Attempts == 2 })
		equal(f, s.ids("k"))

		w, button := httptest.NewRecorder(), fmt.Sprintf(`name="give_up" value="%d"`, seq)
		if outboxhttp.Handler(f.box).ServeHTTP(w, httptest.NewRequest("GET", "/", nil)); !strings.Contains(w.Body.String(), button) {
			f.Fatalf("the page has no button:\n%s", w.Body)
		}
		w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/", strings.NewReader(fmt.Sprint("give_up=", seq)))
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		outboxhttp.Handler(f.box).ServeHTTP(w, r)
		equal(f, []int{w.Code}, http.StatusSeeOther)
		f.awaitSent(1)
		equal(f, s.ids("k"), "behind")
		equal(f, f.notes(), "poison body")
		equal(f, []int{f.list(outbox.GivenUp)[0].Attempts}, 2)
	})
}

func TestAMessageIsGivenUpDuringAnAttempt(t *testing.T) {
	onEachDatabase(t, func(f *fixture) {
		f.publish(outbox.Message{Topic: "typo", Key: "k"})
		seq, attempts := f.list(outbox.Waiting)[0].Seq, 0
		f.relay(&scripted{answer: func(outbox.Message) error {
			if attempts++; attempts == 2 {
				return errors.Join(outbox.ErrRefused, f.box.GiveUp(f.ctx, seq))
			}
			return outbox.ErrRefused
		}}, relayOptions{ImmediateRetries: 1, MinBackoff: time.Hour})
		f.await("it is given up", func() bool { return f.backlog().GivenUp == 1 })
	})
}

func TestADelayedMessageWithoutARelayIsOverdue(t *testing.T) {
	onEachDatabase(t, func(f *fixture) {
		f.publish(outbox.Message{Topic: "t", Delay: time.Hour})
		equal(f, []time.Duration{f.backlog().Overdue}, 0)
		f.publish(outbox.Message{Topic: "t", Delay: time.Millisecond})
		f.await("it is overdue", func() bool { return f.backlog().Overdue > 0 })
	})
}

func TestAPanicOfAHandlerIsAFailure(t *testing.T) {
	onEachDatabase(t, func(f *fixture) {
		runs := 0
		check(f, f.inbox.Handle(f.ctx, "id", func(tx any) error {
			runs++
			err := f.note(tx, fmt.Sprint("run ", runs))
			if runs == 1 {
				panic(outbox.ErrRefused)
			}
			return err
		}))
		equal(f, f.notes(), "run 2")
		equal(f, []outbox.InboxCounters{f.inbox.Counters()}, outbox.InboxCounters{Handled: 1, Failures: 1})
	})
}

func TestAnEmptyDeduplicationHeaderLeavesTheMessageID(t *testing.T) {
	onEachProtocol(t, protocols, func(f *fixture, l link) {
		q := f.queue(f.channel(l), nil)
		for _, m := range [][2]string{{"a", ""}, {"a", ""}, {"b", "x"}, {"c", "x"}, {"d", ""}} {
			f.publish(outbox.Message{ID: m[0], Topic: q, Key: "k", Body: []byte(m[0]), Headers: map[string]string{"x-deduplication-header": m[1]}})
		}
		f.relay(f.sender(l), relayOptions{})
		f.background(func(ctx context.Context) error { return l.consume(ctx, f.inbox, q, f.note) })
		f.await("all have arrived", func() bool { c := f.inbox.Counters(); return c.Handled+c.Duplicates >= 5 })
		equal(f, f.notes(), "a", "b", "d")
	})
}

// absent is a database that cannot be reached.
type absent struct{ outbox.Driver[any] }

func (absent) Begin(context.Context, sql.IsolationLevel) (any, error) {
	return nil, errors.New("the database is down")
}

func TestRestartsOfAConsumerDoNotUseUpTheDeliveryLimit(t *testing.T) {
	onEachProtocol(t, protocols[:1], func(f *fixture, l link) {
		ch := f.channel(l)
		q := f.queue(ch, amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 1})
		messages, want := series(q, "k", 10)
		f.publish(messages...)
		f.relay(f.sender(l), relayOptions{})
		f.awaitSent(10)
		ready := func() int {
			state, err := ch.QueueDeclarePassive(q, true, false, false, false, nil)
			check(f, err)
			return state.Messages
		}
		run := func(db *outbox.DB[any], left int) {
			inbox, err := outbox.NewInbox(db, "test", outbox.InboxOptions{Logger: f.log})
			check(f, err)
			stop := f.background(func(ctx context.Context) error {
				return outboxamqp.Consume(ctx, inbox, outboxamqp.Broker{URLs: []string{l.URL}, Prefetch: 4}, q,
					func(context.Context, any, amqp.Delivery) error { return errors.New("not now") })
			})
			f.await("the consumer has failed twice", func() bool { return inbox.Counters().Failures >= 2 })
			f.await(fmt.Sprint(left, " messages are ready"), func() bool { return ready() == left })
			stop()
			f.await("all messages are back", func() bool { return ready() == 10 })
		}
		run(outbox.NewDB[any](absent{}, outbox.SQLite), 10)
		for range 3 {
			run(f.db, 6)
		}
		equal(f, idsOf(f.drain(ch, q)), want...)
	})
}
