package transaction

import (
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/racetest"
	"github.com/polylog-broker/polylog/viewlayer/producer"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestOvertakenStepsOfATransactionAreSerial(t *testing.T) {
	t.Parallel()
	const after = "sweep; show"
	racetest.Run(t, openRacer,
		racetest.Race{Before: "init", Slow: "write | init", Quick: "init | adopt; write", After: after},
		racetest.Race{Before: "init; write", Slow: "write | commit", Quick: "init | adopt; write | adopt; commit", After: after},
		racetest.Race{Before: "init; write", Slow: "abort", Quick: "init | adopt; commit", After: after},
		racetest.Race{Before: "init; write; pass 2m", Slow: "sweep", Quick: "adopt; commit", After: after},
		racetest.Race{Before: "init; pass 200h; there pass 200h", Slow: "sweep", Quick: "adopt; write", After: "show"},
	)
}

func openRacer(t *testing.T, store *logstore.Store, _ string) racetest.Steps {
	f := &fixture{t: t}
	f.clock.Store(1e12)
	now := func() time.Time { return time.UnixMilli(f.clock.Load()) }
	topics := topic.Open(topic.Options{Store: store, Now: now, NewID: func() topic.ID { return topic.ID([]byte(rand.Text())) }})
	producers, err := producer.New(producer.Options{Store: store, Now: now})
	f.must(err)
	f.Coordinator = New(Options{Store: store, Topics: topics, Producers: producers, Now: now, NewID: rand.Text, Logger: slog.New(slog.DiscardHandler)})
	if f.events.Topic, err = topics.Find("/", "events"); err != nil {
		f.events.Topic, err = topics.Create(t.Context(), topic.Spec{Namespace: "/", Name: "events", Partitions: 1, AckPolicy: topic.Retain})
	}
	f.must(err)
	p := &Producer{Namespace: "/", ID: "id"}
	return racetest.Steps{
		"init": func([]string) any {
			var err error
			p.Session, err = f.Init(t.Context(), Producer{Namespace: "/", ID: "id", Session: NoSession}, time.Minute)
			return racetest.Or(p.Epoch, err)
		},
		"adopt": func([]string) any { // the producer reaches this node too
			e, err := f.load(nameOf("/", "id"))
			f.must(err)
			p.Session = e.Session
			return nil
		},
		"write":  func([]string) any { return f.write(p, f.events, 1) },
		"commit": func([]string) any { return f.end(p, true) },
		"abort":  func([]string) any { return f.end(p, false) },
		"pass": func(words []string) any {
			d, err := time.ParseDuration(words[0])
			f.pass(d)
			return err
		},
		"sweep": func([]string) any {
			return errors.Join(racetest.ErrorOf(f.AbortOverdue(t.Context())), racetest.ErrorOf(f.Expire(t.Context())))
		},
		"show": func([]string) any {
			e, err := f.load(nameOf("/", "id"))
			f.must(err)
			return fmt.Sprint(f.committed(f.events), e.Epoch, e.isOpen())
		},
	}
}
