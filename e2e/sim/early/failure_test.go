package early

import (
	"fmt"
	"slices"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// The simulation cannot fail an fsync. logstore's TestAFailedFsyncFailsEarlyCommits covers that.
func TestAFailedWriteLosesNoConfirmedMessage(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	w := &window{node: node{T: t, broker: startBroker(t, "transient"), queue: "q"}}
	ch := w.confirmingChannel()
	w.open(nil)
	var confirms []<-chan error
	for i := range 3 { // each is delivered while the confirms before it are pending
		confirms = append(confirms, background(func() error { return w.publish(ch, w.message(fmt.Sprint(i))) }))
		client.Next(t, w.deliveries)
	}
	w.broker.Host().SetDisk(sim.DiskFault{Hung: true, ReadOnly: true})
	unwritten := background(func() error { return w.publish(ch, amqp.Publishing{}) })
	time.Sleep(reactionTime)
	w.releaseSyncs()
	var confirmed []string
	for i, confirm := range confirms {
		if client.Arrival(t, confirm) == nil {
			confirmed = append(confirmed, fmt.Sprint(i))
		}
	}
	if client.Arrival(t, unwritten) == nil {
		t.Error("a message is confirmed although its write failed")
	}
	w.must(w.broker.CutPower())
	w.must(w.broker.Start())
	ch = w.confirmingChannel()
	queued := w.drain(ch, w.queue)
	for _, body := range confirmed {
		if !slices.Contains(queued, body) {
			t.Errorf("the confirmed message %s is missing from %q", body, queued)
		}
	}
	w.expectNewMessages(ch)
}
