package prefix

import (
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/racetest"
)

func TestAnOvertakenRemovalActsOnTheLatestValues(t *testing.T) {
	t.Parallel()
	racetest.Run(t, openRacer, racetest.Race{Before: "create", Slow: "remove", Quick: "remove; create"})
}

func openRacer(t *testing.T, store *logstore.Store, _ string) racetest.Steps {
	drop := func(value []byte) []logstore.Op {
		sh, _ := logstore.ParseShardValue(value) // only "create" writes the key
		return []logstore.Op{logstore.DropShard(sh)}
	}
	return racetest.Steps{
		"create": func([]string) any {
			return racetest.ErrorOf(store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.CreateShard("k/a")}}))
		},
		"remove": func([]string) any { return Remove(t.Context(), store, "k/", logstore.KeyAbsent("none"), drop) },
	}
}
