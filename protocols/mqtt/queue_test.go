package mqtt

import (
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// createQueue creates a topic whose records a queue's workers delete.
func (b *broker) createQueue(name string) {
	_, err := b.topics.Create(b.t.Context(), topic.Spec{Namespace: "/", Name: name, Partitions: 1, Durable: true})
	must(b.t, err)
}

func (b *broker) missed() (n int64) {
	for _, m := range b.topics.Misses() {
		n += m.Records
	}
	return n
}

func TestConnectedSubscriberGetsWhatAQueueHasDeleted(t *testing.T) {
	t.Parallel()
	for _, filter := range []string{"t", "#", "$share/g/t"} {
		t.Run(filter, func(t *testing.T) {
			scene(t, func(t *testing.T, b *broker) {
				b.createQueue("t")
				c := b.connect("a", with(wire.ReceiveMaximum, 2)).subscribe(filter, 1)
				b.publish(series("t=%d", 1, 10)...)
				b.trim("t")
				expectSeries(t, c.drain(), 10)
				equal(t, "misses", b.missed(), 0)
			})
		})
	}
}

func TestOfflineSessionMissesWhatAQueueHasDeleted(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.createQueue("t")
		b.connect("a", persistent).subscribe("t", 1).drop()
		b.publish(msg("t=gone", 1), msg("t=0", 1), msg("t=gone", 1), msg("t=gone", 1), msg("t=1", 1), msg("t=gone", 1))
		acknowledged := logstore.Delete(b.shard("t"), logstore.Range{To: 1}, logstore.Range{From: 2, To: 4}, logstore.Range{From: 5, To: 6})
		_, err := b.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{acknowledged}})
		must(t, err)
		expectSeries(t, b.connect("a", persistent, with(wire.ReceiveMaximum, 1)).drain(), 2)
		equal(t, "misses", b.missed(), 4)
	})
}
