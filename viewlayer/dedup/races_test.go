package dedup

import (
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/racetest"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestOvertakenSweepsForgetNoID(t *testing.T) {
	t.Parallel()
	racetest.Run(t, openRacer,
		racetest.Race{Before: "publish a; remove; wait 1s", Slow: "sweep", Quick: "publish a", After: "sweep; publish a"},
		racetest.Race{Before: "publish a; wait 1s", Slow: "sweep", Quick: "remove; publish a; remove", After: "sweep; publish a"},
	)
}

func TestAnOvertakenLocatorReadsNoMessageAgain(t *testing.T) {
	t.Parallel()
	racetest.Run(t, openRacer, racetest.Race{Before: "plain", Slow: "locate", Quick: "plain; locate", After: "located", Ends: "2"})
}

func openRacer(t *testing.T, store *logstore.Store, _ string) racetest.Steps {
	s := &stand{t: t, store: store}
	s.topics = topic.Open(topic.Options{Store: store, Now: time.Now, NewID: func() topic.ID { return topic.ID{1} }})
	var err error
	if s.queue, err = s.topics.Find("/", "q"); err != nil {
		s.queue, err = s.topics.Create(t.Context(), topic.Spec{Namespace: "/", Name: "q", Partitions: 1, DedupWindow: window})
	}
	s.must(err)
	return racetest.Steps{
		"publish": func(ids []string) any {
			s.now = time.Now().UnixMilli()
			_, isStored := s.publish(ids[0])
			return isStored
		},
		"remove": func([]string) any {
			next, err := store.Next(s.queue.Shards[0])
			s.remove(next - 1)
			return err
		},
		"plain": func([]string) any { // a message without an id
			return racetest.ErrorOf(store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{s.appendOf("")}}))
		},
		"locate": func([]string) any { return locate(t.Context(), store, s.queue) },
		"located": func([]string) any {
			raw, _ := store.Get(readPrefix + string(numbers(int64(s.queue.Shards[0]))))
			return number(raw, 0)
		},
		"sweep": func([]string) any { return racetest.ErrorOf(Sweep(t.Context(), s.topics, time.Now().UnixMilli())) },
	}
}
