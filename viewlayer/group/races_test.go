package group

import (
	"crypto/rand"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/racetest"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestOvertakenChangesOfAGroupAreSerial(t *testing.T) {
	t.Parallel()
	racetest.Run(t, openRacer,
		racetest.Race{Before: "commit 1; wait 2s", Slow: "sweep", Quick: "commit 2 | import 2", After: "fetch"},
		racetest.Race{Before: "there commit 1; wait 2s", Slow: "sweep", Quick: "commit 2 | join", After: "fetch"},
		racetest.Race{Slow: "commit 1", Quick: "join; fetch", After: "fetch"},
		racetest.Race{Before: "commit 1", Slow: "follow", Quick: "commit 2"},
		racetest.Race{Before: "commit 1", Slow: "import 2", Quick: "commit 3 | import 3 | join", After: "fetch"},
		racetest.Race{Before: "commit 1", Slow: "mirror", Quick: "commit 2; mirror", After: "mirrored"},
		racetest.Race{Slow: "set " + shareLimit, Quick: "set " + shareLock, After: "settings"},
	)
}

func openRacer(t *testing.T, store *logstore.Store, _ string) racetest.Steps {
	ctx := t.Context()
	topics := topic.Open(topic.Options{Store: store, Now: time.Now, NewID: func() topic.ID { return topic.ID{1} }})
	orders, err := topics.Find("/", "orders")
	if err != nil {
		orders, _ = topics.Create(ctx, topic.Spec{Namespace: "/", Name: "orders", Partitions: 1, AckPolicy: topic.Retain}) // the steps need it
	}
	c, err := Open(Options{Store: store, Now: time.Now, NewID: rand.Text, InitialDelay: -1, OffsetsRetention: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	at := TopicPartition{Topic: orders.ID}
	bookmarks := func(words []string) []Bookmark {
		return []Bookmark{{TopicPartition: at, Offset: int64(words[0][0] - '0')}}
	}
	return racetest.Steps{
		"commit": func(words []string) any {
			return racetest.ErrorOf(c.Commit(ctx, &CommitRequest{Namespace: "/", Group: "g", Generation: -1, Retention: -1, Bookmarks: bookmarks(words)}))
		},
		"import": func(words []string) any { return racetest.ErrorOf(c.Import(ctx, "g", orders, bookmarks(words))) },
		"sweep":  func([]string) any { return racetest.ErrorOf(c.Sweep()) },
		"join": func([]string) any {
			(&office{t: t, c: c}).enter("g")
			return nil
		},
		"fetch": func([]string) any {
			b, _, err := c.Fetch("/", "g", at)
			return racetest.Or(b.Offset, err)
		},
		"follow": func([]string) any { // as the cursor of a moved queue does
			offsets, unchanged, err := c.Committed("g", orders)
			if err == nil {
				_, err = store.Commit(ctx, logstore.Txn{If: unchanged, Do: []logstore.Op{logstore.Put("cursor", nil)}})
			}
			return racetest.Or(offsets, err)
		},
		"mirror": func([]string) any {
			encode := func(group string, b Bookmark) (key, value []byte) { return []byte(group), []byte{byte(b.Offset)} }
			return racetest.ErrorOf(c.MirrorOffsets(ctx, orders, time.Now(), encode))
		},
		"mirrored": func([]string) any { return racetest.Or(store.Next(orders.Shards[0])) },
		"set": func(words []string) any {
			value := map[string]string{shareLimit: "7", shareLock: "20000"}[words[0]]
			return c.Alter(ctx, "/", "g", []topic.Change{{Op: topic.Set, Name: words[0], Value: value}}, false)
		},
		"settings": func([]string) any { return racetest.Or(c.Settings("/", "g")) },
	}
}
