package quota

import (
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/racetest"
)

func TestAnOvertakenChangeKeepsTheOtherRates(t *testing.T) {
	t.Parallel()
	racetest.Run(t, openRacer, racetest.Race{Slow: "produce", Quick: "fetch", After: "list"})
}

func openRacer(t *testing.T, store *logstore.Store, _ string) racetest.Steps {
	table, err := Open(Options{Store: store, Now: time.Now, AfterFunc: time.AfterFunc})
	if err != nil {
		t.Fatal(err)
	}
	set := func(kind Kind) func([]string) any {
		return func([]string) any {
			return table.Alter(t.Context(), Entity{User: Name{Match: Default}}, []Change{{Kind: kind, Rate: 100}})
		}
	}
	return racetest.Steps{
		"produce": set(Produce),
		"fetch":   set(Fetch),
		"list":    func([]string) any { return racetest.Or(table.List()) },
	}
}
