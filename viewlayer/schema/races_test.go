package schema

import (
	"crypto/rand"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/racetest"
)

func TestAnOvertakenRegistrationTakesAnotherID(t *testing.T) {
	t.Parallel()
	racetest.Run(t, openRacer, racetest.Race{Slow: "register int", Quick: "register string"})
}

func openRacer(t *testing.T, store *logstore.Store, _ string) racetest.Steps {
	v := Open(Options{Store: store, Now: time.Now, After: time.After, NewID: func() [16]byte { return [16]byte([]byte(rand.Text())) }}).In("/")
	return racetest.Steps{
		"register": func(types []string) any {
			x, _, err := v.Register(t.Context(), types[0], Schema{Text: `"` + types[0] + `"`}, 0)
			return racetest.Or(x.ID, err)
		},
	}
}
