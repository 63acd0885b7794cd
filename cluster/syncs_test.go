package cluster

import (
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// A server votes under its name, and must have neither its name nor its store without the other.
func TestAServersNameIsDurableBeforeItsStoreComesOrGoes(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	dir := filepath.Join(t.TempDir(), "top", "data")
	sim.ExpectSyncs(t, func() error {
		_, err := serverName(OrderDir(dir), "n1")
		return err
	}, "name.tmp: [1-9]* bytes", "order: name")
	must(t, os.Mkdir(filepath.Join(OrderDir(dir), server.JetStreamStoreDir), 0o700))
	const folder = "data: aside-order-* order"
	sim.ExpectSyncs(t, func() error {
		_, err := setReplicaAside(dir)
		return err
	}, "top: data", folder, "aside-order-*: name", "order: jetstream", folder, "aside-order-*: jetstream name", "order:")
}

func TestATimedFileNotesHowLongItsDiskSyncs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var took atomic.Int64
		f, err := timedFS{vfs.NewFault(vfs.NewMem(), func(op vfs.Op) error {
			if op.Kind == vfs.OpSync {
				time.Sleep(time.Second)
			}
			return nil
		}), &took}.Create("probe")
		must(t, err)
		if must(t, f.Sync()); time.Duration(took.Load()) != time.Second {
			t.Errorf("a sync of a second is noted as %v", time.Duration(took.Load()))
		}
	})
}

func TestOfTwoNodesThatTakeTheLeadAtOnceOnlyOneLeads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		order := logtest.New()
		store, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem(), SegmentBytes: 64 << 10, Sequencer: order})
		must(t, err)
		defer store.Close()
		takes := func(name string) bool {
			return (&Node{o: &Options{Node: name, Logger: seed.Logger(t.Logf)}, store: store, ctx: t.Context()}).takeLead(1)
		}
		slow := make(chan bool)
		order.Delay()
		go func() { slow <- takes("slow") }()
		synctest.Wait()
		quick := takes("quick")
		if order.Arrive(); <-slow || !quick {
			t.Errorf("the later node has taken the lead; the earlier one: %v", quick)
		}
	})
}
