package e2e

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// countQueues returns how many feeds and how many queues of subscriptions the broker has.
func countQueues(t *testing.T, b *harness.Broker) (feeds, own int) {
	must(t, b.Settle())
	all := admin.CallAPI(t, b.HTTP, "GET queues?columns=name", "")
	return strings.Count(all, "stomp-feed-"), strings.Count(all, "stomp-subscription-")
}

func TestABroadcastIsStoredOnce(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1) // so that the broker's periodic work adds no entries
	b := startSTOMP(t)
	subscribers := make([]*client.STOMP, 200)
	for i := range subscribers {
		subscribers[i] = client.DialSTOMP(t, b.STOMP)
		must(t, subscribers[i].Subscribe("0", "/topic/news.*"))
	}
	sender, before := client.DialSTOMP(t, b.STOMP), admin.Metric(b, "polylog_log_entries_total")
	for _, body := range client.Numbered("m", 50) {
		must(t, sender.Send("/topic/news.today", body))
		for _, c := range subscribers {
			c.Expect(t, body, "destination:/topic/news.today")
		}
	}
	if entries := admin.Metric(b, "polylog_log_entries_total") - before; entries < 50 || entries > 200 {
		t.Errorf("50 messages took %v entries of the log", entries)
	}
	time.Sleep(10 * time.Second) // for the statistics
	for _, path := range []string{"overview", "queues"} {
		if shown := admin.CallAPI(t, b.HTTP, "GET "+path, ""); !strings.Contains(shown, `"messages_ready":0`) {
			t.Errorf("delivered messages count as a backlog: %s", shown)
		}
	}
	if definitions := admin.CallAPI(t, b.HTTP, "GET definitions", ""); strings.Contains(definitions, "stomp-feed-") {
		t.Errorf("the definitions have a feed: %s", definitions)
	}
	late := client.DialSTOMP(t, b.STOMP)
	must(t, late.Subscribe("0", "/exchange/amq.topic/news.*"))
	for _, c := range subscribers {
		c.Conn.Close()
	}
	must(t, sender.Send("/topic/news.today", "after"))
	late.Expect(t, "after")
	must(t, late.Call("UNSUBSCRIBE", "", "id:0"))
	awaitNoQueues(t, b)
}

func TestOnlyPlainSubscribersShareAFeed(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := startSTOMP(t)
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	must(t, ch.ExchangeDeclare("hash", "x-consistent-hash", true, false, false, false, nil))
	for _, s := range []struct {
		policy, destination, header string
		feeds                       int
	}{
		{"", "/topic/a", "selector:kind = 'b'", 1},
		{"", "/topic/a", "ack:client", 0},
		{"", "/topic/a", "x-max-length:5", 0},
		{"", "/exchange/hash/1", "ack:auto", 0},
		{"expires=60000", "/topic/a", "ack:auto", 1},
		{"max-length=5", "/topic/a", "ack:auto", 0},
	} {
		if s.policy != "" {
			admin.LoginSays(t, b, "policy set all .* "+s.policy, 0)
		}
		c := client.DialSTOMP(t, b.STOMP)
		must(t, errors.Join(c.Subscribe("0", s.destination, s.header), c.Subscribe("1", s.destination, s.header)))
		if feeds, own := countQueues(t, b); feeds != s.feeds || own != 2-2*s.feeds {
			t.Errorf("%+v: two subscribers have %d feeds and %d queues", s, feeds, own)
		}
		must(t, c.Disconnect())
		awaitNoQueues(t, b)
	}
	if _, err := ch.QueueDeclare("mine", true, false, false, false, amqp.Table{"x-queue-type": "stream", "x-declared-for": "feed"}); err == nil {
		t.Error("a client has declared a feed, which no policy would govern")
	}
}

func TestAFeedsNameOpensNothing(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := startSTOMP(t)
	admin.CallAPI(t, b.HTTP, "PUT users/ann", `{"password": "ann", "tags": ""}`)
	admin.CallAPI(t, b.HTTP, "PUT permissions/%2F/ann", `{"configure": ".*", "write": ".*", "read": ".*"}`)
	admin.CallAPI(t, b.HTTP, "PUT topic-permissions/%2F/ann", `{"exchange": "amq.topic", "write": "^open", "read": "^open"}`)
	reader := client.DialSTOMP(t, b.STOMP)
	must(t, reader.Subscribe("0", "/topic/secret"))
	must(t, b.Settle())
	name := regexp.MustCompile(`stomp-feed-[^"]+`).FindString(admin.CallAPI(t, b.HTTP, "GET queues?columns=name", ""))
	refuses := func(command, destination string) {
		ann := client.DialSTOMP(t, b.STOMP, "login:ann", "passcode:ann")
		wantERROR(t, ann, ann.Call(command, "", "destination:"+destination), "access_refused")
	}
	refuses("SUBSCRIBE", "/amq/queue/"+name)
	refuses("SEND", "/amq/queue/"+name)
	must(t, reader.Disconnect())
	awaitNoQueues(t, b)
	refuses("SEND", "/queue/"+name)
	must(t, client.DialSTOMP(t, b.STOMP, "login:ann", "passcode:ann").Subscribe("0", "/topic/open"))
}

func TestASubscriberThatIsCutOffGetsAnERROR(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := startSTOMP(t)
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	declare := func() error { return ch.ExchangeDeclare("x", "direct", true, false, false, false, nil) }
	must(t, declare())
	for _, cut := range []func(queue string) error{
		func(queue string) error { return ch.QueueUnbind(queue, "k", "x", nil) },
		func(queue string) error {
			return errors.Join(ch.QueueBind(queue, "other", "x", false, nil), ch.QueueUnbind(queue, "k", "x", nil))
		},
		func(string) error { return errors.Join(ch.ExchangeDelete("x", false, false), declare()) },
		func(queue string) error { _, err := ch.QueueDelete(queue, false, false, false); return err },
	} {
		for _, mode := range []string{"ack:auto", "ack:client"} { // with a feed, and with a queue
			early, late := client.DialSTOMP(t, b.STOMP), client.DialSTOMP(t, b.STOMP)
			must(t, errors.Join(early.Subscribe("0", "/exchange/x/k", mode, "exclusive:false"), b.Settle()))
			must(t, cut(regexp.MustCompile(`stomp-[^"]+`).FindString(admin.CallAPI(t, b.HTTP, "GET queues?columns=name", ""))))
			if f := wantERROR(t, early, skipMessages(early), "Server cancelled subscription", "deleted"); f.Headers["subscription"] != "0" {
				t.Errorf("the ERROR names no subscription: %v", f)
			}
			must(t, errors.Join(late.Subscribe("0", "/exchange/x/k", mode), late.Send("/exchange/x/k", "m")))
			late.Expect(t, "m")
			must(t, late.Disconnect())
			awaitNoQueues(t, b)
		}
	}
}

func TestASubscriberGetsWhatWasRoutedBeforeItsExchangeWasDeleted(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	b := startSTOMP(t, "amqp.delivery_buffer=64KiB")
	ch, sender := client.OpenChannel(t, client.DialAMQP(t, b)), client.DialSTOMP(t, b.STOMP)
	must(t, ch.ExchangeDeclare("x", "fanout", true, false, false, false, nil))
	slow, worker := client.DialSTOMP(t, b.STOMP), client.DialSTOMP(t, b.STOMP)
	must(t, errors.Join(slow.Subscribe("0", "/exchange/x"), worker.Subscribe("0", "/exchange/x", "ack:client", "prefetch-count:1")))
	bodies := client.Bodies("m", 50, 128<<10)
	for _, body := range bodies {
		must(t, sender.Send("/exchange/x", body))
	}
	must(t, ch.ExchangeDelete("x", false, false))
	time.Sleep(5 * time.Second)
	for _, body := range bodies {
		slow.Expect(t, body)
		must(t, worker.Write("ACK", "", "id:"+worker.Expect(t, body).Headers["ack"]))
	}
	for _, c := range []*client.STOMP{slow, worker} {
		_, err := c.Next()
		wantERROR(t, c, err, "the exchange 'x' was deleted")
	}
}

func TestAFeedFromAClustersBackupServesASingleNode(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	w := harness.StartCluster(t, harness.ClusterOptions{STOMP: true})
	b := w.Nodes[0]
	must(t, client.DialSTOMP(t, w.Nodes[1].STOMP).Subscribe("0", "/topic/a"))
	admin.AwaitAPI(t, b, "bindings", "stomp-feed-")
	must(t, errors.Join(b.Kill(), w.Nodes[1].Kill(), w.Nodes[2].Kill()))
	b.Single(true)
	b.Setenv("POLYLOG_CLUSTER_SERVE_ALONE", "true")
	must(t, b.Start())
	awaitNoQueues(t, b)
	c := client.DialSTOMP(t, b.STOMP)
	must(t, errors.Join(c.Subscribe("0", "/topic/a"), c.Send("/topic/a", "m")))
	c.Expect(t, "m")
	if feeds, own := countQueues(t, b); feeds != 1 || own != 0 {
		t.Errorf("the subscriber has %d feeds and %d queues", feeds, own)
	}
}

func TestASlowSubscriberHoldsUpNobodyAndIsToldOfItsGap(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	b := startSTOMP(t, "amqp.delivery_buffer=64KiB", "amqp.write_timeout=1h")
	slow, fast := client.DialSTOMP(t, b.STOMP), client.DialSTOMP(t, b.STOMP)
	must(t, errors.Join(slow.Subscribe("0", "/topic/a"), fast.Subscribe("0", "/topic/a")))
	bodies := client.Bodies("m", 100, 128<<10)
	must(t, fast.Call("BEGIN", "", "transaction:t")) // so that no later growth wakes the slow one
	for _, body := range bodies {
		must(t, fast.Write("SEND", body, "destination:/topic/a", "transaction:t", "timestamp:1")) // that time does not count
	}
	must(t, fast.Call("COMMIT", "", "transaction:t"))
	for _, body := range bodies {
		fast.Expect(t, body)
	}
	time.Sleep(55 * time.Second)
	const trimmed = `polylog_messages_ended_total{outcome="handled",reason="retention"}`
	if n := admin.Metric(b, trimmed); n > 0 {
		t.Errorf("%v messages are removed within a minute", n)
	}
	time.Sleep(70 * time.Second)
	admin.AwaitMetric(t, trimmed, 100, b)
	defer func() {
		must(t, fast.Send("/topic/a", "later"))
		fast.Expect(t, "later")
	}()
	for _, body := range bodies {
		f, err := slow.Next()
		if err != nil {
			wantERROR(t, slow, err, "too slowly")
			return
		}
		if f.Body != body {
			t.Fatalf("got %.10s, want %.10s", f.Body, body)
		}
	}
	t.Error("the broker has buffered all messages for the slow subscriber")
}

func TestNothingRemainsOfSessionsWhenANodeIsKilled(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	sessionsComeAndGo(t, 60, 6)
}

func TestSTOMPScalesToThousandsOfSessionsOnThreeNodes(t *testing.T) {
	seed.Soak(t)
	sessionsComeAndGo(t, 2000, 200)
}

// sessionsComeAndGo has sessions subscribe as Spring's do, some at once, beside a publisher. A node
// is killed when half of them have come.
func sessionsComeAndGo(t *testing.T, sessions int64, atOnce int) {
	w := harness.StartCluster(t, harness.ClusterOptions{STOMP: true, Args: []string{"--set", "cluster.gone_after=3s"}})
	victim := w.Nodes[2]
	lonely := client.DialSTOMP(t, victim.STOMP)
	must(t, lonely.Subscribe("0", "/topic/only.there"))

	var confirmed, begun, served atomic.Int64
	var over atomic.Bool
	var publisher, all sync.WaitGroup
	publisher.Go(func() {
		for !over.Load() {
			c, err := client.ConnectSTOMP(w.Nodes[0].STOMP, client.Guest...)
			for err == nil && !over.Load() {
				if err = c.Send("/topic/news", fmt.Sprint(confirmed.Load()+1)); err == nil {
					confirmed.Add(1)
				}
				time.Sleep(10 * time.Millisecond)
			}
			if c != nil {
				c.Conn.Close()
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
	for range atOnce {
		all.Go(func() {
			for n := begun.Add(1); n <= sessions; n = begun.Add(1) {
				if n == sessions/2 {
					if err := victim.Kill(); err != nil {
						t.Error(err)
					}
				}
				// A session that loses its connection tries the next node, as behind a load balancer.
				err := harness.Await(4*patience, "a whole session", func() error {
					return oneSession(t, w.Nodes[(n+served.Add(1))%3].STOMP, n, &confirmed)
				})
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	over.Store(true)
	publisher.Wait()
	t.Logf("%d sessions took %d attempts, beside %d messages", sessions, served.Load(), confirmed.Load())
	awaitNoQueues(t, w.Nodes[0])
	must(t, victim.Start())
	for _, n := range w.Nodes {
		awaitNoQueues(t, n)
		admin.AwaitMetric(t, "polylog_stomp_subscriptions", 0, n)
		admin.AwaitMetric(t, "polylog_stomp_clients", 0, n)
	}
}

// oneSession reads the broadcast for a while. It fails the test at a gap, and returns any other
// error. A message whose receipt was lost is sent again, so a number may repeat.
func oneSession(t *testing.T, address string, n int64, confirmed *atomic.Int64) error {
	c, err := client.ConnectSTOMP(address, client.Guest...)
	if err != nil {
		return err
	}
	defer c.Conn.Close()
	mode := []string{"ack:auto", "ack:client"}[n%2]
	if err := errors.Join(c.Subscribe("own", fmt.Sprint("/topic/mail-user", n), mode), c.Subscribe("all", "/topic/news")); err != nil {
		return err
	}
	due := confirmed.Load() + 2 // the one before may have been stored, with its receipt on the way
	var highest int64
	for range 5 {
		f, err := c.Next()
		if err != nil {
			return err
		}
		got, _ := strconv.ParseInt(f.Body, 10, 64)
		if got > due {
			t.Errorf("session %d got message %d where %d was due", n, got, due)
		}
		highest = max(highest, got)
		due = highest + 1
	}
	if n%3 == 0 {
		return c.Disconnect()
	}
	return nil
}
