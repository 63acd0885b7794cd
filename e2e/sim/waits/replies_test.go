package waits

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// The caller and the servers use the two followers, so the replicated log works during the cuts.
func TestDirectRepliesNeedNoSyncAndSurviveCutLinks(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	sim.Overtake()() // its stalls would count as waits
	all, node, _ := startFollower(t, 3)
	here, there := &stand{T: t, node: node, name: "requests"}, &stand{T: t}
	status, err := node.Status()
	here.must(err)
	for _, other := range all {
		if other != node && !strings.HasPrefix(status.Order.Leader, other.Name) {
			there.node = other
		}
	}
	const replyTo = "amq.rabbitmq.reply-to"
	caller, server := here.queue(0), there.channel()
	replies := here.consume(caller, replyTo, true)
	here.must(caller.Publish("", here.name, false, false, amqp.Publishing{ReplyTo: replyTo}))
	there.name = (<-there.consume(server, here.name, true)).ReplyTo
	there.must(server.Confirm(false))

	var isOver atomic.Bool
	var servers sync.WaitGroup
	var sent, got [3]int
	for i, ch := range []*amqp.Channel{server, there.channel(), here.channel()} {
		servers.Go(func() {
			for ; !isOver.Load(); sent[i]++ {
				there.publishBody(ch, fmt.Append(nil, i, sent[i]))
				time.Sleep(rand.N[time.Duration](3) * rand.N(100*time.Millisecond))
			}
		})
	}
	a, b := here.node.Host(), there.node.Host()
	for _, cut := range []func(from, to *sim.Host) func(){(*sim.Host).Cut, (*sim.Host).Reset} {
		for range 2 {
			time.Sleep(4 * time.Second)
			heal := cut(a, b)
			time.Sleep(400*time.Millisecond + rand.N(time.Second))
			heal()
			a, b = b, a
		}
	}
	isOver.Store(true)
	servers.Wait()
	for isQuiet := false; !isQuiet; {
		select {
		case d := <-replies:
			var i, n int
			if _, err := fmt.Sscan(string(d.Body), &i, &n); err != nil || n != got[i] || len(d.Headers) > 0 {
				t.Fatalf("after %v replies came %q with the headers %v", got, d.Body, d.Headers)
			}
			got[i]++
		case <-time.After(10 * time.Second):
			isQuiet = true
		}
	}
	if got != sent {
		t.Fatalf("%v replies were sent, and %v arrived", sent, got)
	}

	before := there.published()
	reply := timed(func() { there.publish(server); <-replies })
	if syncs := count(reply, sim.Costs{Sync: unit, Packet: time.Microsecond}); syncs >= 0.5 {
		t.Errorf("a confirmed reply waits for %.1f syncs after the links have healed", syncs)
	}
	if n := there.published() - before; n != samples {
		t.Errorf("the queue's statistics count %d of %d replies", n, samples)
	}
}

// published returns the publishes to the queue, according to the management API.
func (s *stand) published() int {
	r, err := http.Get("http://guest:guest@" + s.node.HTTP + "/api/queues/%2F/" + url.PathEscape(s.name))
	s.must(err)
	defer r.Body.Close()
	var queue struct {
		Stats struct{ Publish int } `json:"message_stats"`
	}
	s.must(json.NewDecoder(r.Body).Decode(&queue))
	return queue.Stats.Publish
}
