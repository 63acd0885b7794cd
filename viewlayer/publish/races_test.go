package publish

import (
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/racetest"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestOvertakenImportsAreSerial(t *testing.T) {
	t.Parallel()
	const finished = "begin; import 1; finish"
	const flowing = finished + "; append; flow 1; flow 2"
	racetest.Run(t, openRacer,
		racetest.Race{Before: "begin", Slow: "import 1", Quick: "import 1 | finish | append", After: "end"},
		racetest.Race{Slow: "enqueue", Quick: "enqueue | delete"},
		racetest.Race{Before: flowing + "; append; append", Slow: "flow 3", Quick: "flow 4 | delete", After: "position"},
		racetest.Race{Before: finished, Slow: "flow 1", Quick: "delete | reopen", After: "position"},
		racetest.Race{Before: flowing + "; reopen", Slow: "reopen", Quick: "append | finish", After: "end"},
		racetest.Race{Slow: "divert", Quick: "delete"},
	)
}

func openRacer(t *testing.T, store *logstore.Store, _ string) racetest.Steps {
	ctx := t.Context()
	topics := topic.Open(topic.Options{Store: store, Now: time.Now, NewID: func() topic.ID { return topic.ID([]byte(rand.Text())) }})
	_, _ = topics.Create(ctx, topic.Spec{Namespace: "/", Name: "t", Partitions: 1, AckPolicy: topic.Retain}) // the first node does
	on := func(do func(tp *topic.Topic, n int64) any) func([]string) any {
		return func(words []string) any {
			tp, err := topics.Find("/", "t")
			if err != nil {
				return err
			}
			n, _ := strconv.ParseInt(append(words, "0")[0], 10, 64) // the table has digits
			return do(tp, n)
		}
	}
	batch := func() record.Batch {
		b := record.NewBuilder()
		b.Append(time.Now().UnixMilli(), nil, []byte("x"), nil)
		built, _ := b.Build() // it has a record
		return built
	}
	return racetest.Steps{
		"begin":  on(func(tp *topic.Topic, _ int64) any { return topics.BeginImport(ctx, tp, "source") }),
		"finish": on(func(tp *topic.Topic, _ int64) any { return topics.EndImport(ctx, tp) }),
		"delete": on(func(tp *topic.Topic, _ int64) any { return topics.Delete(ctx, tp) }),
		"divert": on(func(tp *topic.Topic, _ int64) any {
			return racetest.ErrorOf(findDivertTopic(tp, &topic.SchemaRule{Aside: "aside", Diverts: true}))
		}),
		"end": on(func(tp *topic.Topic, _ int64) any { return ImportedEnd(store, tp, 0) }),
		"append": on(func(tp *topic.Topic, _ int64) any {
			return racetest.ErrorOf(store.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.AppendBatch(tp.Shards[0], batch())}}))
		}),
		"import": on(func(tp *topic.Topic, to int64) any {
			im, err := OpenImport(ctx, store, tp, 0, 0)
			if err != nil {
				return errors.New(err.Error()) // the importer asks for the position after this conflict
			}
			return im.Store(ctx, []record.Batch{batch()}, to)
		}),
		"enqueue": on(func(tp *topic.Topic, _ int64) any {
			return racetest.Or(ImportToQueue(ctx, store, nil, tp, [16]byte{1}, []message.Published{{Body: []byte("x")}}, time.Now().UnixMilli()))
		}),
		"flow": func(words []string) any {
			on(func(tp *topic.Topic, to int64) any {
				return StoreBackPosition(ctx, store, tp, 0, BackPosition{Finish: 1, Here: to, There: to, Equal: to})
			})(words)
			return nil // "position" tells
		},
		"reopen": on(func(tp *topic.Topic, _ int64) any {
			waiting, isDone, err := ReopenImport(ctx, topics, tp)
			return racetest.Or(fmt.Sprint(waiting, isDone), err)
		}),
		"position": on(func(tp *topic.Topic, _ int64) any { return BackPositionOf(store, tp, 0) }),
	}
}
