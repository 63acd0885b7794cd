package topic

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/racetest"
	"github.com/polylog-broker/polylog/logstore/record"
)

func TestOvertakenChangesOfATopicAreSerial(t *testing.T) {
	t.Parallel()
	racetest.Run(t, openRacer,
		racetest.Race{Slow: "create", Quick: "create", After: "show"},
		racetest.Race{Before: "create", Slow: "set retention.ms | grow 2 | import | impose | move", Quick: "set retention.bytes | delete", After: "show"},
		racetest.Race{Before: "create", Slow: "delete", Quick: "grow 2 | set retention.bytes", After: "show"},
		racetest.Race{Before: "create mqtt", Slow: "adopt | rely | fetch", Quick: "set retention.bytes | delete", After: "show"},
		racetest.Race{Before: "create mqtt; wait 2ms", Slow: "abandon", Quick: "append | rely", After: "show"},
		racetest.Race{Before: "create transient", Slow: "last", Quick: "set retention.bytes | delete", After: "show"},
		racetest.Race{Before: "create ranked", Slow: "rank 1", Quick: "rank 2 | set retention.bytes | delete", After: "show"},
		racetest.Race{Before: "fast-clock", Slow: "create mqtt", Quick: "create mqtt", After: "yields", Ends: "true", OnlyFirst: true},
		racetest.Race{Before: "create; append", Slow: "sweep", Quick: "wait 10m; append; sweep", After: "progress"},
	)
}

func openRacer(t *testing.T, store *logstore.Store, _ string) racetest.Steps {
	var ahead time.Duration
	c, ctx := openCatalog(store, func() time.Time { return time.Now().Add(ahead) }), t.Context()
	spec := Spec{Namespace: "/", Name: "t", Partitions: 1, Durable: true}
	on := func(do func(t *Topic, word string) any) func([]string) any {
		return func(words []string) any {
			found, err := c.Find("/", "t")
			if err != nil {
				return err
			}
			return do(found, append(words, "")[0])
		}
	}
	numberOf := func(word string) int {
		n, _ := strconv.Atoi(word) // the table has digits
		return n
	}
	return racetest.Steps{
		"create": func(words []string) any {
			s := spec
			switch append(words, "")[0] {
			case "mqtt":
				s.Implicit, s.AckPolicy = ImplicitMQTT, Retain
			case "transient":
				s.Durable, s.AckPolicy = false, Delete
			case "ranked":
				s.Priorities = &Priorities{Max: 9, Of: []uint8{0}}
			default:
				s.AckPolicy = Retain
			}
			return racetest.ErrorOf(c.Create(ctx, s))
		},
		"set":    on(func(t *Topic, name string) any { return c.Alter(ctx, t, []Change{{Set, name, "1000"}}) }),
		"grow":   on(func(t *Topic, to string) any { return c.Grow(ctx, t, numberOf(to)) }),
		"rank":   on(func(t *Topic, priority string) any { return c.AddPriority(t, numberOf(priority)) }),
		"import": on(func(t *Topic, _ string) any { return c.BeginImport(ctx, t, "source") }),
		"move":   on(func(t *Topic, _ string) any { return c.MarkMoved(ctx, t, "g", logstore.Txn{}) }),
		"delete": on(func(t *Topic, _ string) any { return c.Delete(ctx, t) }),
		"adopt":  on(func(t *Topic, _ string) any { return racetest.ErrorOf(c.Adopt(ctx, t, spec)) }),
		"last":   on(func(t *Topic, _ string) any { return racetest.ErrorOf(c.MakePermanent(ctx, t)) }),
		"impose": on(func(t *Topic, _ string) any {
			return c.Impose(ctx, []Imposition{{Topic: t, Imposed: &Imposed{Applied: "p"}}}, logstore.Txn{})
		}),
		"rely": func([]string) any {
			on(func(t *Topic, _ string) any { c.Rely(ctx, t, OnTopic); return nil })(nil)
			return nil
		},
		"fetch": func([]string) any {
			on(func(t *Topic, _ string) any { c.NoteFetch(ctx, t); return nil })(nil)
			return nil
		},
		"append": on(func(t *Topic, _ string) any {
			b := record.NewBuilder()
			b.Append(time.Now().UnixMilli(), nil, nil, nil)
			batch, err := b.Build()
			if err != nil {
				return err
			}
			return racetest.ErrorOf(store.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.AppendBatch(t.Shards[0], batch)}}))
		}),
		"abandon": on(func(t *Topic, _ string) any {
			if still, is := c.IsAbandoned(t, Defaults{Retention: time.Millisecond}); is {
				return c.Delete(ctx, t, still...)
			}
			return nil
		}),
		"fast-clock": func([]string) any { ahead = time.Second; return nil },
		"yields":     on(func(t *Topic, _ string) any { return c.YieldsToCreation(t) }),
		"sweep":      func([]string) any { return c.SweepRetention(ctx, Defaults{Retention: time.Hour, RetentionBytes: -1}) },
		"progress": on(func(t *Topic, _ string) any {
			stored, _ := store.Get(progressKey(t.Shards[0]))
			return decodeProgress(stored)
		}),
		"show": on(func(t *Topic, _ string) any {
			return fmt.Sprint(t.Config, len(t.Shards), t.Importing, t.MovedTo, t.Implicit, t.isPermanent())
		}),
	}
}
