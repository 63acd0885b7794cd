package imports_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// A durable subscriber with a backlog changes sides, beside a plain one on each.
func TestRealRabbitMQMovesInWithSubscribersOfSTOMP(t *testing.T) {
	seed.Soak(t)
	address, err := harness.FreeAddress()
	must(t, err)
	_, there := startRabbitMQ(t, "# plugin rabbitmq_stomp", "stomp.listeners.tcp.1 = "+address)
	b := harness.Start(t, harness.Options{Alone: true, STOMP: true, Env: harness.AnonymousLocal()})
	here, durable := side{t, b.AMQP, b.HTTP}, []string{"durable:true", "auto-delete:false"}
	away, stays, moved := client.DialSTOMP(t, address), client.DialSTOMP(t, address), client.DialSTOMP(t, b.STOMP)
	must(t, errors.Join(away.Subscribe("audit", "/topic/orders.*", durable...), away.Disconnect(), stays.Send("/topic/orders.new", "backlog")))
	must(t, errors.Join(stays.Subscribe("0", "/topic/news"), moved.Subscribe("0", "/topic/news")))

	j := startJoiner(here, there).says(joined)
	must(t, moved.Subscribe("audit", "/topic/orders.*", durable...))
	moved.Expect(t, "backlog", "subscription:audit", "destination:/topic/orders.new")
	here.awaitStatus("STOMP 1.2")
	for _, sender := range []*client.STOMP{stays, moved} {
		must(t, sender.Send("/topic/news", "for both"))
		stays.Expect(t, "for both")
		moved.Expect(t, "for both", "destination:/topic/news")
	}
	if status, _ := here.run("import", "status"); strings.Contains(status, "stomp-feed-") {
		t.Errorf("a feed counts as a stream:\n%s", status)
	}
	must(t, stays.Disconnect())
	j.stop()
	awaitLong(t, "the end of the move", func() error { // RabbitMQ's list of clients lags
		if output, status := here.run("import", "rabbitmq", there.http, "-finish", "-definitions=false"); status != 0 {
			return errors.New(output)
		}
		return nil
	})
	must(t, moved.Send("/topic/orders.new", "after"))
	moved.Expect(t, "after")
}
