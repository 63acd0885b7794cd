package access

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/racetest"
)

func TestOvertakenChangesOfUsersAndVhostsAreSerial(t *testing.T) {
	t.Parallel()
	racetest.Run(t, openRacer,
		racetest.Race{Before: "password a", Slow: "tag monitoring", Quick: "password b | tag management", After: "show"},
		racetest.Race{Before: "password a", Slow: "derive", Quick: "password b", After: "show"},
		racetest.Race{Before: "create; delete", Slow: "clean deleting", Quick: "forget; create"},
		racetest.Race{Slow: "clean absent", Quick: "create"},
	)
}

// openRacer's steps concern the user "app" and the vhost "v".
func openRacer(t *testing.T, store *logstore.Store, _ string) racetest.Steps {
	ctx := t.Context()
	table := must(Open(Options{Store: store, Vhosts: []string{"/"}, Now: time.Now, AfterFunc: time.AfterFunc, Logger: slog.New(slog.DiscardHandler)}))
	go table.Run(ctx)
	set := func(change func(u *User, word string)) func([]string) any {
		return func(words []string) any {
			return racetest.ErrorOf(table.SetUser(ctx, "admin", "app", func(u *User, _ bool) error { change(u, words[0]); return nil }))
		}
	}
	return racetest.Steps{
		"password": set(func(u *User, hash string) { u.Hash = hash }),
		"tag":      set(func(u *User, tag string) { u.Tags = append(u.Tags, tag) }),
		"derive": func([]string) any {
			u, _ := table.User("app")
			return table.AddVerifiers(ctx, u, map[Mechanism]Verifier{SCRAMSHA256: NewVerifier(SCRAMSHA256, nil, RoundsMin, []byte(u.Hash))})
		},
		"show": func([]string) any {
			u, _ := table.User("app")
			return fmt.Sprint(u.Hash, u.Tags, u.Verifiers)
		},
		"create": func([]string) any { return racetest.ErrorOf(table.SetVhost(ctx, "admin", Vhost{Name: "v"})) },
		"delete": func([]string) any { return table.DeleteVhost(ctx, "admin", "v") },
		"forget": func([]string) any { return table.ForgetVhost(ctx, "v") },
		"clean": func(words []string) any { // as the removal of a vhost's content does
			only, holds := table.WhileDeleting("v")
			if words[0] == "absent" {
				only, holds = table.WhileAbsent("v")
			}
			if !holds {
				return "refused"
			}
			return racetest.ErrorOf(store.Commit(ctx, logstore.Txn{If: []logstore.Condition{only}, Do: []logstore.Op{logstore.Remove("content")}}))
		},
	}
}
