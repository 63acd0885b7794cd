package producer

import (
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/racetest"
)

func TestOvertakenProducersAreSerial(t *testing.T) {
	t.Parallel()
	racetest.Run(t, openRacer,
		racetest.Race{Slow: "id", Quick: "id"},
		racetest.Race{Slow: "produce 0", Quick: "produce 0"},
		racetest.Race{Before: "produce 0; wait 2s", Slow: "sweep", Quick: "produce 1", After: "produce 1"},
	)
}

func openRacer(t *testing.T, store *logstore.Store, _ string) racetest.Steps {
	p, err := New(Options{Store: store, Now: time.Now, Expiry: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	_, _ = store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.CreateShard("t")}}) // the first node does
	value, _ := store.Get("t")
	sh, err := logstore.ParseShardValue(value)
	if err != nil {
		t.Fatal(err)
	}
	return racetest.Steps{
		"id":    func([]string) any { return racetest.Or(p.NewID(t.Context())) },
		"sweep": func([]string) any { return racetest.ErrorOf(p.Sweep()) },
		"produce": func(words []string) any {
			sequence := int32(words[0][0] - '0')
			d, err := p.Begin(Batch{Shard: sh, ProducerID: 7, First: sequence, Count: 1})
			if err != nil || d.Duplicate != nil {
				return racetest.Or("duplicate", err)
			}
			batch := (&shop{t: t}).batch(7, 0, sequence, 1)
			return racetest.ErrorOf(store.Commit(t.Context(), logstore.Txn{If: d.Conditions, Do: append(d.Ops, logstore.AppendBatch(sh, batch))}))
		},
	}
}
