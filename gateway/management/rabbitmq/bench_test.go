package rabbitmq

import (
	"context"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func appendEmpty(ctx context.Context, store *logstore.Store, t *topic.Topic, n int) error {
	b := record.NewBuilder()
	for range n {
		b.Append(t.Created, nil, nil, nil)
	}
	batch, err := b.Build()
	if err == nil {
		_, err = store.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.AppendBatch(t.Shards[0], batch)}, Wait: logstore.Relaxed})
	}
	return err
}

func benchmarkGets(b *testing.B, f fixture, paths map[string]string) {
	for name, path := range paths {
		b.Run(name, func(b *testing.B) {
			for f.t = b; b.Loop(); {
				f.want(200, "GET "+path, ``)
			}
		})
	}
}

func BenchmarkPageOf100000Queues(b *testing.B) {
	f := newFixture(b)
	f.declareMany(100_000, 50)
	b.Run("sample", func(b *testing.B) {
		for b.Loop() {
			f.SampleQueues(b.Context())
		}
	})
	benchmarkGets(b, f, map[string]string{
		"name": "queues?page=1&sort=name", "last": "queues?page=1000&sort=name", "depth": "queues?page=1&sort=messages&sort_reverse=true",
		"search": "queues?page=1&name=777", "overview": "overview",
		"topics": "polylog/topics?page=1", "letters": "polylog/dead-letters/%2F?scan=1000",
		"bindings": "exchanges/%2F/amq.default/bindings/source?page=1",
	})
}

// The connections are spread over three nodes.
func BenchmarkPageOf10000Connections(b *testing.B) {
	f := newFixture(b)
	nodes := f.addNodes(2)
	for port := range 10_000 {
		connect(nodes[port%len(nodes)], b, "guest", port).BytesRead.Add(int64(port % 97))
	}
	benchmarkGets(b, f, map[string]string{
		"name": "connections?page=1", "traffic": "connections?page=1&sort=recv_oct&sort_reverse=true", "search": "connections?page=1&name=777",
		"channels": "channels?page=1", "consumers": "consumers?page=1",
	})
}
