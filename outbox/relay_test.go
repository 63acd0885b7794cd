package outbox_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/outbox"
)

func TestOnlyCommittedMessagesAreSentAndUnchanged(t *testing.T) {
	onEachDatabase(t, func(f *fixture) {
		undo := errors.New("undo")
		err := f.db.Transact(f.ctx, func(tx any) error {
			check(f, f.box.Publish(f.ctx, tx, outbox.Message{Topic: "rolled back", Key: "k"}))
			return undo
		})
		if err != undo {
			f.Fatal(err)
		}
		want := []outbox.Message{
			{ID: "nil", Topic: "t", Key: "k"},
			{ID: "empty", Topic: "t", Key: "k", Body: []byte{}},
			{ID: "größe 🙂 '?", Exchange: "e", Key: "k", Body: []byte{0, 0xff}, Headers: map[string]string{"ä": "\x00<"}},
		}
		for i := range 7 { // more than a batch takes
			want = append(want, outbox.Message{ID: fmt.Sprint(i), Topic: "t", Key: "k", Body: bytes.Repeat([]byte{byte(i)}, 3<<20)})
		}
		want = append(want, outbox.Message{ID: "last", Topic: strings.Repeat("t", 255), Key: "k"})
		f.publish(want...)
		s := new(scripted)
		f.relay(s, relayOptions{})
		f.awaitSent(len(want))
		if !reflect.DeepEqual(s.messages(), want) {
			f.Fatalf("the messages %v differ from the published ones", s.ids("k"))
		}
		if c := f.box.Counters(); c != (outbox.Counters{Published: 12, Sent: 11}) {
			f.Fatalf("the counters are %+v", c)
		}
	})
}

func TestBadMessagesAndOptionsAreRefused(t *testing.T) {
	on(t, databases[:1], func(f *fixture) {
		for cause, m := range map[string]outbox.Message{
			"neither a Topic": {},
			"its Key":         {Topic: "t", Key: "\xff"},
			"its ID":          {Topic: "t", ID: "a\x00"},
			"its Topic":       {Topic: strings.Repeat("t", 256)},
			"its Delay":       {Topic: "t", Delay: 1<<63 - 1},
			"its Headers":     {Topic: "t", Headers: map[string]string{"h": strings.Repeat("\x01", 60_000)}},
			"reserved":        {Topic: "t", Headers: map[string]string{"message-id": "1"}},
			"is not UTF-8":    {Topic: "t", Headers: map[string]string{"h": "\xff"}},
		} {
			check(f, f.db.Transact(f.ctx, func(tx any) error {
				err := f.box.Publish(f.ctx, tx, outbox.Message{Topic: "good"}, m)
				if err == nil || !strings.Contains(err.Error(), cause) {
					f.Errorf("got the error %v, want one with %q", err, cause)
				}
				return nil
			}))
		}
		if b := f.backlog(); b != (outbox.Backlog{}) {
			f.Fatalf("something was stored: %+v", b)
		}
		_, table := outbox.New(f.db, outbox.Options{Table: "a; DROP TABLE notes"})
		_, consumer := outbox.NewInbox(f.db, "a/b", outbox.InboxOptions{})
		for i, err := range []error{table, consumer, f.box.Relay(f.ctx, nil, relayOptions{}),
			f.box.Relay(f.ctx, new(scripted), relayOptions{KeepSent: -1})} {
			if err == nil {
				f.Errorf("case %d was accepted", i)
			}
		}
	})
}

// Three relays come and go while the broker refuses some attempts and has outages.
func TestKeysKeepTheirOrderAcrossRelaysRefusalsAndOutages(t *testing.T) {
	onEachDatabase(t, func(f *fixture) {
		var attempts atomic.Int64
		s := &scripted{answer: func(m outbox.Message) error {
			switch n := crc32.ChecksumIEEE(fmt.Append(nil, attempts.Add(1))) % 200; {
			case n < 20:
				return outbox.ErrRefused
			case n == 20:
				return errors.New("outage")
			}
			return nil
		}}
		f.log = quiet
		opts := relayOptions{BatchSize: 40, ImmediateRetries: 1, MinBackoff: time.Millisecond, PollInterval: 20 * time.Millisecond}
		var stops []func()
		for range 3 {
			stops = append(stops, f.relay(s, opts))
		}
		const keys, each = 12, 40
		for i := range each {
			var row []outbox.Message
			for k := range keys {
				messages, _ := series("t", fmt.Sprint("key", k), each)
				row = append(row, messages[i])
			}
			f.publish(row...)
			if i%10 == 9 {
				stops[0]()
				stops = append(stops[1:], f.relay(s, opts))
			}
		}
		f.awaitSent(keys * each)
		for k := range keys {
			_, want := series("t", fmt.Sprint("key", k), each)
			equal(f, s.ids(fmt.Sprint("key", k)), want...)
		}
	})
}

func TestARefusedMessageHoldsUpOnlyItsKey(t *testing.T) {
	onEachDatabase(t, func(f *fixture) {
		behind, behindIDs := series("t", "k", 50)
		f.publish(outbox.Message{ID: "poison", Topic: "bad", Key: "k"}, outbox.Message{Topic: "bad"})
		f.publish(behind[:49]...)
		// A database that ignores case or trailing spaces would take these for the same key.
		f.publish(outbox.Message{Topic: "t", Key: "K"}, outbox.Message{Topic: "t", Key: "k "}, outbox.Message{Topic: "t"})
		var healed atomic.Bool
		s := &scripted{answer: func(m outbox.Message) error {
			if healed.Load() {
				return nil
			}
			return refusing("bad")(m)
		}}
		f.relay(s, relayOptions{BatchSize: 10, MinBackoff: time.Hour})
		f.awaitSent(3)
		f.publish(behind[49])
		f.await("the key is held, after the first attempt and three retries", func() bool {
			failing := f.list(outbox.Failing)
			return f.backlog().Held == 50 && len(failing) == 2 && failing[0].Attempts+failing[1].Attempts == 8
		})
		equal(f, s.ids("k"))

		healed.Store(true)
		for _, e := range f.list(outbox.Failing) {
			if !strings.Contains(e.LastError, "never") || e.Due.Sub(e.Created) < time.Hour {
				f.Fatalf("the entry is %+v", e)
			}
			check(f, f.box.SendAgain(f.ctx, e.Seq))
		}
		f.awaitSent(55)
		equal(f, s.ids("k"), append([]string{"poison"}, behindIDs...)...)
		equal(f, f.strings("SELECT message_id FROM outbox WHERE held_key IS NOT NULL"))
	})
}

func TestDefaultBackoff(t *testing.T) {
	var got []time.Duration
	for _, refusals := range []int{1, 3, 4, 5, 12, 13, 49, 1000} {
		got = append(got, outbox.DefaultBackoff(refusals))
	}
	equal(t, got, 0, 0, time.Second, 2*time.Second, 256*time.Second, 5*time.Minute, 5*time.Minute, 5*time.Minute)
}

func TestOutagesDoNotCountAsAttempts(t *testing.T) {
	onEachDatabase(t, func(f *fixture) {
		var calls atomic.Int64
		f.publish(outbox.Message{Topic: "t"})
		f.relay(&scripted{answer: func(outbox.Message) error {
			if calls.Add(1) <= 3 {
				return errors.New("the broker is down")
			}
			return nil
		}}, relayOptions{MaxAttempts: 1})
		f.awaitSent(1)
		if e, c := f.list(outbox.Sent)[0], f.box.Counters(); e.Attempts != 0 || c.Outages != 3 || c.Refused != 0 {
			f.Fatalf("the entry is %+v and the counters are %+v", e, c)
		}
	})
}

func TestGivingUpAndItsCallbackAreOneTransaction(t *testing.T) {
	onEachDatabase(t, func(f *fixture) {
		body := bytes.Repeat([]byte("x"), 20_000)
		f.publish(outbox.Message{ID: "poison", Topic: "bad", Key: "k", Body: body}, outbox.Message{ID: "next", Topic: "t", Key: "k"})
		s := &scripted{answer: refusing("bad")}
		stop := f.relay(s, relayOptions{MaxAttempts: 5, MinBackoff: time.Millisecond,
			OnGiveUp: func(ctx context.Context, tx any, e outbox.Entry) error {
				if e.State != outbox.GivenUp || !bytes.Equal(e.Body, body) || len(s.ids("k")) > 0 {
					f.Errorf("the callback got a %s message with %d bytes, after %v", e.State, len(e.Body), s.ids("k"))
				}
				err := errors.Join(f.note(tx, fmt.Sprint(e.ID, " after ", e.Attempts)),
					f.box.Publish(ctx, tx, outbox.Message{ID: "alarm", Topic: "t"}))
				if e.Attempts == 5 {
					return errors.New("the first call fails")
				}
				return err
			}})
		f.awaitSent(2)
		stop()
		equal(f, f.notes(), "poison after 6")
		equal(f, append(s.ids("k"), s.ids("")...), "next", "alarm")
		if b, c := f.backlog(), f.box.Counters(); b != (outbox.Backlog{GivenUp: 1}) || c.GivenUp != 1 {
			f.Fatalf("the backlog is %+v and the counters are %+v", b, c)
		}

		if n, err := f.box.SendGivenUpAgain(f.ctx); n != 1 || err != nil {
			f.Fatal(n, err)
		}
		if err := f.box.SendAgain(f.ctx, f.list(outbox.Waiting)[0].Seq); !errors.Is(err, outbox.ErrNotFound) {
			f.Fatalf("sending a waiting message again: %v", err)
		}
		s = new(scripted)
		f.relay(s, relayOptions{})
		f.awaitSent(3)
		equal(f, s.ids("k"), "poison")
	})
}

func TestADelayedMessageIsNotEarlyAndHoldsUpNothing(t *testing.T) {
	onEachDatabase(t, func(f *fixture) {
		const delay = 300 * time.Millisecond
		began := time.Now()
		s := &scripted{answer: func(m outbox.Message) error {
			if m.ID == "soon" && time.Since(began) < delay {
				f.Errorf("the message came after %v", time.Since(began))
			}
			return nil
		}}
		// Only the delay's own timer can wake this relay in time.
		f.relay(s, relayOptions{PollInterval: time.Hour, Lease: time.Hour})
		f.publish(outbox.Message{ID: "tomorrow", Topic: "t", Key: "k", Delay: 24 * time.Hour},
			outbox.Message{ID: "now", Topic: "t", Key: "k"}, outbox.Message{ID: "soon", Topic: "t", Key: "k", Delay: delay})
		f.awaitSent(2)
		equal(f, s.ids("k"), "now", "soon")
		if b := f.backlog(); b.Delayed != 1 {
			f.Fatalf("the backlog is %+v", b)
		}
	})
}

func TestRelaysShareTheKeys(t *testing.T) {
	onEachDatabase(t, func(f *fixture) {
		a, b := new(scripted), new(scripted)
		f.relay(a, relayOptions{})
		f.relay(b, relayOptions{})
		f.await("both have slots, and all slots are taken", func() bool {
			return len(f.strings("SELECT a.id FROM outbox_relays a, outbox_relays b "+
				"WHERE a.slots > 0 AND b.slots > 0 AND a.slots + b.slots = 4294967295")) == 2
		})
		f.publish(slices.Repeat([]outbox.Message{{Topic: "t"}}, 300)...)
		f.awaitSent(300)
		if na, nb := len(a.messages()), len(b.messages()); na == 0 || nb == 0 || na+nb != 300 {
			f.Fatalf("the relays sent %d and %d messages", na, nb)
		}
	})
}

func TestAHungRelayIsReplacedAndChangesNothingAfterwards(t *testing.T) {
	onEachDatabase(t, func(f *fixture) {
		messages, ids := series("t", "k", 3)
		f.publish(messages...)
		hangs, resume := make(chan bool, 1), make(chan bool)
		release := sync.OnceFunc(func() { close(resume) })
		defer release()
		stop := f.relay(&scripted{answer: func(outbox.Message) error {
			hangs <- true
			<-resume
			return outbox.ErrRefused
		}}, relayOptions{Lease: 500 * time.Millisecond, MaxAttempts: 1})
		<-hangs
		s := new(scripted)
		f.relay(s, relayOptions{})
		f.awaitSent(3)
		release()
		stop()
		equal(f, s.ids("k"), ids...)
		if n := len(f.list(outbox.Sent)); n != 3 {
			f.Fatalf("the replaced relay has left %d sent rows of 3", n)
		}
	})
}

func TestRowsAreRemovedAfterTheirRetention(t *testing.T) {
	onEachDatabase(t, func(f *fixture) {
		const day = 24 * 60 * 60 * 1000
		f.publish(slices.Repeat([]outbox.Message{{ID: "old", Topic: "t"}, {ID: "ancient", Topic: "bad"}}, 5)...)
		f.publish(outbox.Message{ID: "new", Topic: "t"}, outbox.Message{ID: "old", Topic: "bad"},
			outbox.Message{ID: "delayed", Topic: "t", Delay: time.Hour})
		f.relay(&scripted{answer: refusing("bad")},
			relayOptions{MaxAttempts: 1, CleanBatch: 2, CleanInterval: 20 * time.Millisecond})
		f.awaitSent(6)
		f.await("six are given up", func() bool { return f.backlog().GivenUp == 6 })
		f.exec("UPDATE outbox SET due_ms = due_ms - ? WHERE message_id = 'old'", day+60_000)
		f.exec("UPDATE outbox SET due_ms = due_ms - ? WHERE message_id = 'ancient'", 15*day+60_000)
		f.await("ten are removed", func() bool { return f.box.Counters().Removed == 10 })
		equal(f, f.strings("SELECT message_id FROM outbox ORDER BY seq"), "new", "old", "delayed")
	})
}

func TestInstancesCreateTheTablesAtOnce(t *testing.T) {
	onEachDatabase(t, func(f *fixture) {
		box, err := outbox.New(f.db, outbox.Options{Table: strings.Repeat("x", 48)})
		check(f, err)
		var all sync.WaitGroup
		for range 4 {
			all.Go(func() {
				if err := box.CreateTables(f.ctx); err != nil {
					f.Error(err)
				}
			})
		}
		all.Wait()
		_, err = box.Backlog(f.ctx)
		check(f, err)
	})
}

func TestTheCoreImportsOnlyTheStandardLibrary(t *testing.T) {
	t.Parallel()
	modules, err := exec.Command("go", "list", "-deps", "-f", "{{with .Module}}{{.Path}}{{end}}", ".", "./outboxhttp").Output()
	check(t, err)
	equal(t, slices.Compact(strings.Fields(string(modules))), "github.com/polylog-broker/polylog/outbox")
}
