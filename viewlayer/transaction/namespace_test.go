package transaction

import (
	"fmt"
	"math"
	"strings"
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
	f.expectError(f.DeleteNamespace(t.Context(), "/", logstore.KeyIs("mark", []byte("absent"))), logstore.ErrConflict)
	expectStates("newer Empty;")
}

// A producer may open a transaction between the aborts and the removal of the ids.
func TestATransactionThatOpensDuringADeletionIsAConflict(t *testing.T) {
	t.Parallel()
	f := newFixture(t, logstore.Options{Dir: t.TempDir()})
	f.must(f.write(f.newProducer("late"), f.events, 1))
	names, marked := nameOf("/", ""), logstore.KeyUnchanged("mark", nil)

	f.must(f.removeIDs(t.Context(), names, math.MaxInt64)) // the expiry just skips the id
	f.expectError(f.removeIDs(t.Context(), names, math.MaxInt64, marked), logstore.ErrConflict)
	f.must(f.DeleteNamespace(t.Context(), "/", marked))
	if left := f.store.Count(statePrefix); left > 0 {
		t.Errorf("%d ids are left", left)
	}
}

func TestADamagedTransactionDoesNotStopADeletion(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"state", "write", "member"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t, logstore.Options{Dir: t.TempDir()})
			damaged, whole := f.newProducer("damaged"), f.newProducer("whole")
			f.must(f.write(damaged, f.events, 1))
			f.must(f.write(whole, f.queue, 1))
			key := map[string]string{
				"state":  statePrefix + nameOf("/", damaged.ID),
				"write":  writePrefix + nameOf("/", damaged.ID),
				"member": membersOf(damaged.ProducerID) + shardMember(partitionKind, f.events.shard()),
			}[kind]
			_, err := f.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.Put(key, []byte{valueVersion})}})
			f.must(err)

			for range 2 { // a vhost is emptied twice
				f.must(f.DeleteNamespace(t.Context(), "/", logstore.KeyUnchanged("mark", nil)))
			}
			f.expectError(f.end(whole, true), ErrUnknownID)
			if f.end(damaged, true) == nil {
				t.Error("the damaged transaction is committed")
			}
			if logged := f.logged.String(); !strings.Contains(logged, "level=WARN") || !strings.Contains(logged, damaged.ID) {
				t.Errorf("the log has no warning of the id: %q", logged)
			}
		})
	}
}

// A large removal would not fit into the reserve of a full disk. The entries are counted, since
// each takes the next sequence number.
func TestLongIDsAreRemovedInSmallSteps(t *testing.T) {
	t.Parallel()
	f := newFixture(t, logstore.Options{Dir: t.TempDir()})
	const steps, idsInAStep = 5, 4
	for i := range steps * idsInAStep {
		f.newProducer(fmt.Sprintf("%0*d", idMax, i))
	}
	sequence := func() uint64 {
		result, err := f.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.Put("probe", []byte{1})}})
		f.must(err)
		return uint64(result.Seq)
	}
	before := sequence()
	f.must(f.DeleteNamespace(t.Context(), "/", logstore.KeyUnchanged("mark", nil)))
	if entries, left := sequence()-before-1, f.store.Count(statePrefix); entries != steps || left > 0 {
		t.Errorf("the removal takes %d entries, want %d, and leaves %d ids", entries, steps, left)
	}
}
