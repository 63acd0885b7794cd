package transaction

import (
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

func TestDeletingANamespaceEndsItsTransactionsAndIDs(t *testing.T) {
	t.Parallel()
	f := newFixture(t, logstore.Options{Dir: t.TempDir()})
	open, idle := f.newProducer("open"), f.newProducer("idle")
	other := &Producer{Namespace: "/other", ID: "open", Session: NoSession}
	var err error
	other.Session, err = f.Init(t.Context(), *other, time.Minute)
	f.must(err)
	f.must(f.write(open, f.events, 1))
	f.must(f.write(other, f.queue, 1))
	expectStates := func(want string) {
		t.Helper()
		got := ""
		f.Each("/", func(s Status) { got += s.ID + " " + s.State + ";" })
		if got != want {
			t.Fatalf("the ids are %q, want %q", got, want)
		}
	}

	f.expectError(f.DeleteNamespace(t.Context(), "/", logstore.KeyIs("mark", []byte("absent"))), logstore.ErrConflict)
	expectStates("idle Empty;open Ongoing;")

	f.must(f.DeleteNamespace(t.Context(), "/", logstore.KeyUnchanged("mark", nil)))
	expectStates("")
	f.expectError(f.end(open, true), ErrUnknownID)
	f.expectError(f.write(idle, f.events, 1), ErrUnknownID)
	f.must(f.end(other, true))
	f.expectCommitted(0, 1)
	if left := f.store.Count(writePrefix) + f.store.Count(memberPrefix); left > 0 {
		t.Errorf("%d keys of open transactions are left", left)
	}

	f.newProducer("newer")
	f.must(f.DeleteNamespace(t.Context(), "/", logstore.KeyIs("mark", []byte("absent"))))
	expectStates("newer Empty;")
}
