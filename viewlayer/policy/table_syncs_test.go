package policy

import (
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestAPolicyIsDurableWhenItIsAnswered(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		store, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem(), SegmentBytes: 64 << 10})
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		var b message.TableBuilder
		b.Int64("max-length", 1)
		definition, err := b.Table()
		if err != nil {
			t.Fatal(err)
		}
		table := Open(Options{Store: store, NewID: func() topic.ID { return topic.ID{1} }})
		created, err := table.Put(t.Context(), Policy{Vhost: "/", Name: "p", Pattern: ".", ApplyTo: "all", Definition: definition})
		if !created || store.DurableSeq() < store.LastSeq() {
			t.Errorf("%d of %d transactions are durable: %v", store.DurableSeq(), store.LastSeq(), err)
		}
	})
}
