package partition

import (
	"math"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/racetest"
	"github.com/polylog-broker/polylog/logstore/record"
)

func TestOvertakenChangesMoveNoOffsetBack(t *testing.T) {
	t.Parallel()
	racetest.Run(t, openRacer,
		racetest.Race{Before: "append; abort", Slow: "forget", Quick: "append; abort; forget", After: "forgotten", Ends: "2"},
		racetest.Race{Slow: "open", Quick: "append; open", After: "held", Ends: "1"},
	)
}

func openRacer(t *testing.T, store *logstore.Store, name string) racetest.Steps {
	m := &marked{t: t, s: store}
	if name == "slow" {
		m.commit(logstore.CreateShard("s"))
	}
	value, _ := store.Get("s")
	sh, err := logstore.ParseShardValue(value)
	must(t, err)
	return racetest.Steps{
		"append": func([]string) any {
			b := record.NewBuilder()
			b.Append(1, nil, nil, nil)
			batch, err := b.Build()
			must(t, err)
			m.commit(logstore.AppendBatch(sh, batch))
			return nil
		},
		"abort": func([]string) any { // and delete the last record
			next, err := store.Next(sh)
			last := logstore.Range{From: next - 1, To: next}
			m.commit(Abort(sh, 1, last, 0), logstore.Delete(sh, last))
			return err
		},
		"forget": func([]string) any { return ForgetDeleted(t.Context(), store, math.MaxInt64, 0, 0) },
		"forgotten": func([]string) any {
			end, _ := store.Get(keyOf(forgottenPrefix, sh))
			return numberAt(end, 0)
		},
		"open": func([]string) any {
			txn := logstore.Txn{Do: []logstore.Op{logstore.Put("written", nil)}}
			must(t, Open(store, &txn, sh, 1))
			return racetest.ErrorOf(store.Commit(t.Context(), txn))
		},
		"held": func([]string) any { return Held(store, sh) },
	}
}
