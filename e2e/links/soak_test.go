package links

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
)

const longPatience = 5 * time.Minute

func startRabbitMQ(t *testing.T, config ...string) (*harness.Peer, *site) {
	port, err := harness.FreePort()
	must(t, err)
	peer, err := harness.LaunchRabbitMQ(append(config, "management.tcp.ip = 127.0.0.1", fmt.Sprint("management.tcp.port = ", port))...)
	must(t, err)
	t.Cleanup(func() { must(t, peer.Close()) })
	return peer, &site{t: t, amqp: peer.Address, http: fmt.Sprint("127.0.0.1:", port)}
}

func TestSoakLinksToRabbitMQ(t *testing.T) {
	seed.Soak(t)
	_, there := startRabbitMQ(t, "# plugin rabbitmq_federation_management", "# plugin rabbitmq_shovel_management", fmt.Sprint("max_message_size = ", messageMax))
	playScenes(t, there.amqp, there.http)
	t.Run("exchanges both ways", func(t *testing.T) { federateBothWays(t, start(t, there.amqp), there.within(t)) })
	t.Run("same definition", func(t *testing.T) { compareShovels(t, start(t), there.within(t)) })
	t.Run("twin", func(t *testing.T) { aTwinWaits(t, there.within(t)) })
	t.Run("stream declared again", func(t *testing.T) { aStreamIsFollowed(t, there.within(t)) })
	t.Run("queue becomes a stream", func(t *testing.T) {
		aStreamReplacesAQueue(t, start(t, there.amqp), there.within(t), there.uri())
	})
	t.Run("idle queue", func(t *testing.T) { // the link tries a start, which only a stream takes
		here, there := start(t, there.amqp), there.within(t)
		here.put("shovel", "s", `"src-uri":%q,"src-queue":"idle","dest-uri":"amqp://","dest-queue":"in"`, there.uri())
		here.awaitLinks(running)
		must(t, here.b.Restart())
		there.send("idle", "one")
		here.take("in", "one")
	})
	t.Run("stream without an offset", func(t *testing.T) {
		here, there := start(t, there.amqp), there.within(t)
		there.declare("plain", amqp.Table{"x-queue-type": "stream"})
		here.put("shovel", "s", `"src-uri":%q,"src-queue":"plain","dest-uri":"amqp://","dest-queue":"in"`, there.uri())
		here.awaitLinks(running)
		there.send("plain", "one")
		here.take("in", "one")
		must(t, here.b.Kill())
		there.send("plain", "two")
		must(t, here.b.Start())
		here.conn = nil
		here.awaitLinks(running)
		here.awaitLinks(`"moved":1`)
	})
}

func (s *site) within(t *testing.T) *site { return &site{t: t, amqp: s.amqp, http: s.http} }

func TestSoakFederationFromRabbitMQWithoutItsPlugin(t *testing.T) {
	seed.Soak(t)
	_, there := startRabbitMQ(t)
	aFederatedExchangeFollowsBindings(t, start(t, there.amqp), there)
}

// compareShovels gives both brokers the same definitions and the same message.
func compareShovels(t *testing.T, ours, theirs *site) {
	for i, fields := range []string{
		`"dest-queue":"OUT"`,
		`"dest-exchange":"amq.fanout"`,
		`"dest-exchange":"amq.fanout","dest-exchange-key":"other","dest-publish-properties":{"delivery_mode":2,"app_id":"link"}`,
		`"dest-queue":"OUT","dest-add-forward-headers":true,"dest-add-timestamp-header":true`,
	} {
		in, out := fmt.Sprint("compared-in", i), fmt.Sprint("compared-out", i)
		var seen []string
		for _, s := range []*site{ours, theirs} {
			s.api("PUT cluster-name", `{"name":"same"}`)
			s.declare(in, nil)
			s.declare(out, nil)
			must(t, s.channel().QueueBind(in, in, "amq.direct", false, nil))
			must(t, s.channel().QueueBind(out, "", "amq.fanout", false, nil))
			s.publish("amq.direct", in, amqp.Publishing{Body: []byte("m"), Headers: amqp.Table{"n": int32(1)}, Priority: 2, CorrelationId: "c", Expiration: "600000"})
			s.shovel(in, `"src-queue":"`+in+`",`+strings.ReplaceAll(fields, "OUT", out))
			d := s.take(out, "m")[0]
			if _, has := d.Headers["x-shovelled-timestamp"].(int64); has {
				d.Headers["x-shovelled-timestamp"] = "a number"
			}
			seen = append(seen, fmt.Sprint(d.Exchange, "|", d.RoutingKey, d.Headers, d.DeliveryMode, d.Priority, d.CorrelationId, d.AppId, d.Expiration))
		}
		if seen[0] != seen[1] {
			t.Errorf("with %s, Polylog delivers\n%s, and RabbitMQ\n%s", fields, seen[0], seen[1])
		}
	}
}

func startMosquitto(t *testing.T) *harness.Peer {
	peer, err := harness.LaunchMosquitto("message_size_limit 1000")
	must(t, err)
	t.Cleanup(func() { must(t, peer.Close()) })
	return peer
}

func TestSoakBridgesToMosquitto(t *testing.T) {
	seed.Soak(t)
	address := startMosquitto(t).Address
	bridgeBothWays(t, address)
	here, centre := start(t, address), connect(t, address, "large/#")
	here.put("bridge", "up", `"uri":"mqtt://%s","version":"5","topics":[{"filter":"large/#"}]`, address)
	here.awaitLinks(running)
	edge := connect(t, here.b.MQTT, "unused")
	edge.say("large/a", strings.Repeat("x", 1001))
	edge.say("large/a", "small")
	centre.hears("large/a=small")
	here.awaitLinks(running, `"undelivered":1`)
	for i, version := range []string{"5", "3.1.1"} { // Mosquitto ends the connection at such a topic
		here.put("bridge", "up", `"uri":"mqtt://%s","version":%q,"reconnect-delay":1,"topics":[{"filter":"large/#"}]`, address, version)
		edge.say("large"+strings.Repeat("/", 201), "deep")
		edge.say("large/a", version)
		for got := ""; got != "large/a="+version; { // an edit may repeat the last one
			got = client.Arrival(t, centre.got)
		}
		here.awaitLinks(fmt.Sprint(`"undelivered":`, i+2))
	}
}

// ledger counts the arrivals of numbered messages.
type ledger struct {
	t     *testing.T
	next  int // all below it have arrived
	again int
}

// note checks that first arrivals keep their order.
func (l *ledger) note(body []byte) {
	n, err := strconv.Atoi(strings.TrimRight(string(body), " "))
	if err != nil || n > l.next {
		l.t.Fatalf("%.20q arrives in place of %d", body, l.next)
	}
	if n == l.next {
		l.next++
	} else {
		l.again++
	}
}

// drain reads a queue until it has had n numbered messages, and returns how many came again.
func (s *site) drain(queue string, n int) (again int) {
	s.t.Helper()
	ch := s.channel()
	defer ch.Close()
	must(s.t, ch.Qos(200, 0, false))
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	must(s.t, err)
	l := ledger{t: s.t}
	for l.next < n {
		select {
		case d := <-deliveries:
			l.note(d.Body)
			must(s.t, d.Ack(false))
		case <-time.After(longPatience):
			s.t.Fatalf("%s has had only %d of %d", queue, l.next, n)
		}
	}
	return l.again
}

// fill publishes numbered, persistent messages.
func (s *site) fill(exchange, key string, n, size int) {
	ch := s.channel()
	defer ch.Close()
	must(s.t, ch.Confirm(false))
	var open []*amqp.DeferredConfirmation
	for i := range n {
		c, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, amqp.Publishing{DeliveryMode: 2, Body: fmt.Appendf(nil, "%-*d", size, i)})
		must(s.t, err)
		if open = append(open, c); len(open) == 500 || i == n-1 {
			for _, c := range open {
				if !c.Wait() {
					s.t.Fatal("a message was refused")
				}
			}
			open = open[:0]
		}
	}
}

// The messages go to RabbitMQ and back, to another Polylog and back, and through two local links.
// Others cross a bridge. All brokers are killed meanwhile.
func TestSoakNothingIsLostWhenAnySideIsKilled(t *testing.T) {
	seed.Soak(t)
	const n = 10_000
	random := seed.Rand(t)
	peer, rabbit := startRabbitMQ(t)
	other := start(t)
	nodes := harness.StartCluster(t, harness.ClusterOptions{Env: []string{remotesEnv(rabbit.amqp, other.amqp, other.b.MQTT)}}).Nodes
	s := siteOf(t, nodes[0])
	for _, name := range []string{"far", "near", "far-out", "near-out"} {
		s.declare(name, nil)
	}
	s.declare("stream", amqp.Table{"x-queue-type": "stream"})
	other.declare("bridged", nil)
	must(t, other.channel().QueueBind("bridged", "s.#", "amq.topic", false, nil))
	s.put("bridge", "up", `"uri":"mqtt://%s","version":"5","reconnect-delay":1,"topics":[{"filter":"s/#"}]`, other.b.MQTT)
	s.awaitLinks(running)
	s.api("POST polylog/links/%2F/bridge/up/pause", ``)
	s.fill("", "far", n, 10)
	s.fill("", "near", n, 10)
	s.fill("amq.topic", "s.a", n, 10)
	for i, hop := range [][4]string{
		{"amqp://", "far", rabbit.uri(), "a"}, {rabbit.uri(), "a", other.uri(), "b"}, {other.uri(), "b", "amqp://", "far-out"},
		{"amqp://", "near", "amqp://", "stream"}, {"amqp://", "stream", "amqp://", "near-out"},
	} {
		start := map[bool]string{true: `"x-stream-offset":"first"`}[hop[1] == "stream"]
		s.put("shovel", fmt.Sprint(i), `"src-uri":%q,"src-queue":%q,"dest-uri":%q,"dest-queue":%q,"src-prefetch-count":5,"reconnect-delay":1,"src-consumer-args":{%s}`,
			hop[0], hop[1], hop[2], hop[3], start)
	}
	s.api("POST polylog/links/%2F/bridge/up/resume", ``)
	for _, victim := range []string{"leader", "other", "rabbit", "leader", "other", "leader"} {
		s.awaitLinks(running)
		time.Sleep(time.Duration(random.IntN(300)) * time.Millisecond) // the moment of the kill
		list := s.api("GET polylog/links", ``)
		t.Logf("killing the %s; %d links have nothing left", victim, strings.Count(list, `"backlog":0`))
		switch victim {
		case "other":
			must(t, other.b.Kill())
			must(t, other.b.Start())
		case "rabbit":
			must(t, peer.Kill())
			must(t, peer.Begin())
		default:
			for i, node := range nodes {
				if strings.Contains(list, `"node":"`+node.Name+`"`) {
					must(t, node.Kill())
					s = siteOf(t, nodes[(i+1)%len(nodes)])
					await(t, "a new leader", func() error { return admin.Writes(s.b) })
					must(t, node.Start())
					break
				}
			}
		}
	}
	other.conn = nil
	if again := s.drain("near-out", n); again > 0 {
		t.Errorf("the local links have repeated %d messages", again)
	}
	t.Logf("the remote links have repeated %d messages, and the bridge %d", s.drain("far-out", n), other.drain("bridged", n))
}

// Mosquitto saves its sessions only now and then, so a kill may lose what it has confirmed. The
// bridge's part is that Mosquitto has had each message, which its log shows.
func TestSoakNothingIsLostWhenMosquittoIsKilled(t *testing.T) {
	seed.Soak(t)
	const n, kills = 6000, 3
	log := filepath.Join(t.TempDir(), "log")
	peer, err := harness.LaunchMosquitto("log_type debug", "log_dest file "+log)
	must(t, err)
	t.Cleanup(func() { must(t, peer.Close()) })
	here := start(t, peer.Address)
	here.put("bridge", "up", `"uri":"mqtt://%s","reconnect-delay":1,"topics":[{"filter":"s/#"}]`, peer.Address)
	here.awaitLinks(running)
	ch := here.channel()
	for i := range n {
		must(t, ch.Publish("amq.topic", fmt.Sprint("s.", i), false, false, amqp.Publishing{DeliveryMode: 2}))
		if i%(n/kills) == n/kills/2 {
			must(t, peer.Kill())
			must(t, peer.Begin())
			here.awaitLinks(running)
		}
	}
	received := regexp.MustCompile(`Received PUBLISH .*'s/(\d+)'`)
	must(t, harness.Await(longPatience, "the messages", func() error {
		lines, err := os.ReadFile(log)
		l := ledger{t: t}
		for _, match := range received.FindAllSubmatch(lines, -1) {
			l.note(match[1])
		}
		if err != nil || l.next < n {
			return fmt.Errorf("there are %d (%v)", l.next, err)
		}
		t.Logf("the bridge has repeated %d messages", l.again)
		return nil
	}))
}

// The peak is that of a process that only carries the backlog, with the pages of its program.
func TestSoakABacklogBeyondTheMemoryCrosses(t *testing.T) {
	seed.Soak(t)
	const memory, size = 128 << 20, 64 << 10 // the broker itself may take 100 MiB
	const n = 10 * memory / size
	env := []string{fmt.Sprint("POLYLOG_LIMITS_MEMORY=", memory)}
	there := siteOf(t, harness.Start(t, harness.Options{Alone: true, Env: env}))
	here := siteOf(t, harness.Start(t, harness.Options{Alone: true, Env: append(env, remotesEnv(there.amqp))}))
	here.declare("a", nil)
	here.declare("d", nil)
	here.fill("", "a", n, size)
	must(t, here.b.Restart())
	here.conn = nil
	here.shovel("1", `"src-queue":"a","dest-queue":"b"`)
	here.put("shovel", "2", `"src-uri":"amqp://","src-queue":"b","dest-uri":%q,"dest-queue":"c"`, there.uri())
	here.put("shovel", "3", `"src-uri":%q,"src-queue":"c","dest-uri":"amqp://","dest-queue":"d"`, there.uri())
	here.awaitLength("d", n)
	usage, err := here.b.Usage()
	must(t, err)
	if t.Logf("the peak is %d MiB", usage.Peak>>20); usage.Peak > memory {
		t.Errorf("the broker has taken %d bytes", usage.Peak)
	}
	if again := here.drain("d", n); again > 0 {
		t.Errorf("%d messages came again", again)
	}
}

func (s *site) awaitLength(queue string, n int) {
	ch := s.channel()
	must(s.t, harness.Await(2*longPatience, "the shovel", func() error {
		if got := client.Ready(s.t, ch, queue); got < n {
			return fmt.Errorf("it has moved %d", got)
		}
		return nil
	}))
}

// Two brokers have the same queues, and one has links on them. Half of those are remote.
func TestSoakIdleLinksCostNoProcessorTime(t *testing.T) {
	seed.Soak(t)
	const n, span = 100, 20 * time.Second
	there := start(t)
	sites := []*site{start(t), start(t, there.amqp)}
	for _, s := range sites {
		ch := s.channel()
		for i := range n {
			client.Declare(t, ch, fmt.Sprint("q", i), nil)
		}
	}
	for i := range n {
		uris := [][2]string{{"amqp://", "amqp://"}, {"amqp://", "amqp://"}, {"amqp://", there.uri()}, {there.uri(), "amqp://"}}[i%4]
		sites[1].put("shovel", fmt.Sprint(i), `"src-uri":%q,"src-queue":"q%d","dest-uri":%q,"dest-exchange":"amq.fanout"`, uris[0], i, uris[1])
	}
	sites[1].awaitCount(running, n)
	read := func() (used [2]time.Duration) {
		for i, s := range sites {
			usage, err := s.b.Usage()
			must(t, err)
			used[i] = usage.Processor
		}
		return used
	}
	before := read()
	time.Sleep(span) // is what is measured
	after := read()
	without, with := after[0]-before[0], after[1]-before[1]
	if t.Logf("in %v: %v without links, %v with them", span, without, with); with-without > span/100 {
		t.Error("the links take more than a hundredth of a core")
	}
}

func TestSoakAnUpgradeStartsNoStoredShovel(t *testing.T) {
	seed.Soak(t)
	released := os.Getenv("E2E_RELEASED")
	if released == "" {
		seed.Needs(t, "the git history", harness.FindRelease(harness.SixthRelease))
		var err error
		released, err = harness.BuildReleased(t.TempDir(), harness.SixthRelease)
		must(t, err)
	}
	file := filepath.Join(t.TempDir(), "definitions.json")
	must(t, os.WriteFile(file, []byte(`{"queues":[{"vhost":"/","name":"in"}],"parameters":[{"vhost":"/","component":"shovel","name":"s",
		"value":{"src-uri":"amqp://","src-queue":"in","dest-uri":"amqp://","dest-queue":"out"}}]}`), 0o600))
	b := harness.Start(t, harness.Options{Alone: true, Binary: released, Env: []string{"POLYLOG_DEFINITIONS=" + file}})
	siteOf(t, b).send("in", "one")
	current, err := harness.Binary()
	must(t, err)
	must(t, b.RestartWith(current))
	s := siteOf(t, b)
	s.awaitLinks(`"state":"paused"`, "without being started")
	client.AwaitReady(t, s.channel(), "in", 1)
	admin.LoginSays(t, b, "link resume s", 0)
	s.awaitLinks(running)
	s.take("out", "one")
}

// It logs the rates, and asserts none.
func TestSoakRatesBesideRabbitMQ(t *testing.T) {
	seed.Soak(t)
	const n = 40_000
	_, rabbit := startRabbitMQ(t, "# plugin rabbitmq_shovel_management")
	far := start(t)
	ours := start(t, far.amqp)
	for i, s := range []*site{ours, rabbit, ours, rabbit} {
		target, uri, in, out := s, "amqp://", fmt.Sprint("in", i), fmt.Sprint("out", i)
		if i >= 2 {
			target, uri = far, far.uri()
		}
		s.declare(in, nil)
		target.declare(out, nil)
		s.fill("", in, n, 1024)
		began := time.Now()
		s.put("shovel", in, `"src-uri":"amqp://","src-queue":%q,"dest-uri":%q,"dest-queue":%q`, in, uri, out)
		target.awaitLength(out, n)
		t.Logf("Polylog %v, remote %v: %.0f messages a second", s == ours, target == far, n/time.Since(began).Seconds())
	}
}
