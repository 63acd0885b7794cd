package amqp

import (
	"sync"
	"testing"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// withHeldSyncs returns a client with channels 1 to 3 at a broker whose syncs wait until release.
func withHeldSyncs(t *testing.T) (b *broker, r *raw, release func()) {
	var syncs sync.RWMutex
	b = startBroker(t, vfs.NewFault(vfs.NewMem(), func(op vfs.Op) error {
		if op.Kind == vfs.OpSync {
			syncs.RLock()
			defer syncs.RUnlock()
		}
		return nil
	}))
	r = b.login()
	for id := range uint16(3) {
		r.channel(id + 1)
	}
	syncs.Lock()
	release = sync.OnceFunc(syncs.Unlock)
	t.Cleanup(release)
	return b, r, release
}

func TestChannelsDoNotWaitForEachOthersSync(t *testing.T) {
	t.Parallel()
	_, r, release := withHeldSyncs(t)
	r.send(1, &wire.QueueDeclare{Queue: []byte("q"), Durable: true})
	r.send(2, &wire.BasicQos{PrefetchCount: 1})
	expect[wire.BasicQosOk](r, 2)

	r.send(1, &wire.BasicGet{})
	release()
	expect[wire.QueueDeclareOk](r, 1)
	expect[wire.BasicGetEmpty](r, 1)
}

func TestFailureInTheBackgroundClosesItsChannel(t *testing.T) {
	t.Parallel()
	_, r, release := withHeldSyncs(t)
	release()
	missing := &wire.QueueDeclare{Queue: []byte("q"), Passive: true}
	r.send(1, missing, &wire.QueueDeclare{Queue: []byte("q")})
	r.channelClosed(1, wire.NotFound)
	r.send(2, missing) // the second method of channel 1 had no effect
	if reported := r.channelClosed(2, wire.NotFound); reported.MethodID != wire.QueueDeclareID.Method() {
		t.Errorf("the failure is put down to method %d", reported.MethodID)
	}
}

func TestExclusiveQueueOfAnUnansweredDeclarationIsDeleted(t *testing.T) {
	t.Parallel()
	b, r, release := withHeldSyncs(t)
	exists := func() bool { _, err := b.topics.Find("/", "q"); return err == nil }
	r.send(1, &wire.QueueDeclare{Queue: []byte("q"), Exclusive: true})
	r.send(0, &wire.ConnectionClose{})
	seed.Await(t, "the queue is made", exists)
	release()
	seed.Await(t, "the queue is deleted", func() bool { return !exists() })
}
