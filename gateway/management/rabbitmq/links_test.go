package rabbitmq

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/gateway/links"
)

// A former leader runs its links until it learns that it is one.
func TestTwoRunnersOfALinkKeepTheOrder(t *testing.T) {
	t.Parallel()
	const n = 60
	f := newFixture(t)
	for _, queue := range []string{"in", "out"} {
		f.want(201, "PUT queues/%2F/"+queue, `{"durable":true}`)
	}
	for i := range n {
		f.want(200, "POST exchanges/%2F/amq.default/publish", fmt.Sprintf(`{"routing_key":"in","properties":{},"payload":"%d","payload_encoding":"string"}`, i))
	}
	f.want(201, "PUT parameters/shovel/%2F/s", `{"value":{"src-uri":"amqp://","src-queue":"in","dest-uri":"amqp://","dest-queue":"out","src-prefetch-count":3}}`)
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	for range 2 {
		r := links.NewRunner(links.Options{Broker: f.Broker, IsOwn: func(string) bool { return false }, Leads: func() bool { return true }})
		running.Go(func() { r.Run(ctx) })
	}
	var order []string
	for deadline := time.Now().Add(time.Minute); len(order) < n && time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		var got []struct{ Payload string }
		if err := json.Unmarshal([]byte(f.want(200, "POST queues/%2F/out/get", `{"count":100,"ackmode":"ack_requeue_false","encoding":"auto"}`)), &got); err != nil {
			t.Fatal(err)
		}
		for _, m := range got {
			order = append(order, m.Payload)
		}
	}
	for i := range n {
		if i == len(order) || order[i] != fmt.Sprint(i) {
			t.Fatalf("the messages arrive as %s", strings.Join(order, " "))
		}
	}
}
