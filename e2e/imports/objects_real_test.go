package imports_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// These tests need what only the real RabbitMQ does.

func TestRealRabbitMQsOddObjectsAreKeptOrNamed(t *testing.T) {
	seed.Soak(t)
	ports := [2]int{}
	for i := range ports {
		var err error
		ports[i], err = harness.FreePort()
		must(t, err)
	}
	peer, there := startRabbitMQ(t, "# plugin rabbitmq_stream", "# plugin rabbitmq_stomp", "# plugin rabbitmq_shovel",
		"# plugin rabbitmq_auth_backend_ldap", "# plugin rabbitmq_recent_history_exchange",
		fmt.Sprint("stream.listeners.tcp.1 = 127.0.0.1:", ports[0]), fmt.Sprint("stomp.listeners.tcp.1 = 127.0.0.1:", ports[1]))
	b := harness.Start(t, harness.Options{Alone: true})
	here := side{t, b.AMQP, b.HTTP}
	awaitLong(t, "the survey", func() error { // RabbitMQ lists its plugins with its first statistics
		output, _ := here.run("import", "rabbitmq", there.http, "-both", "-dry-run")
		for _, words := range []string{
			fmt.Sprint("the listener stream on port ", ports[0]), "the listener stomp", "the plugin rabbitmq_shovel",
			"need the logins.ldap settings", "no such plugin; the source has the plugin rabbitmq_recent_history_exchange",
		} {
			if !strings.Contains(output, words) {
				return fmt.Errorf("it lacks %q: %s", words, output)
			}
		}
		return nil
	})

	// Each side binds a queue by each kind of value, and gets the messages of the other.
	values := amqp.Table{"void": nil, "bytes": []byte("text"), "binary": []byte{0xff}, "whole": 5.0, "single": float32(0.1),
		"small": int8(5), "array": []any{"a", int64(1)}, "table": amqp.Table{"a": true},
		"narrow": []any{"a", int32(1)}, "inner": amqp.Table{"a": []any{int16(1), []byte("b")}},
		"decimal": amqp.Decimal{Scale: 2, Value: 310}, "debt": amqp.Decimal{Scale: 1, Value: -15}, "undefined": "undefined"}
	ways := map[string][2]side{"old.": {there, here}, "new.": {here, there}}
	bind := func(s side, queue string, value any) {
		s.declare(queue, nil)
		must(t, s.do(func(ch *amqp.Channel) error {
			return ch.QueueBind(queue, "", "amq.headers", false, amqp.Table{queue: value})
		}))
	}
	for way, sides := range ways {
		for kind, value := range values {
			bind(sides[0], way+kind, value)
		}
	}
	bind(there, "theirs.time", time.Unix(1_700_000_000, 0))
	if output, _ := here.run("import", "rabbitmq", there.http, "-both", "-dry-run"); !strings.Contains(output, "to 'theirs.time'") {
		t.Errorf("a binding whose types cannot cross is not named: %s", output)
	}
	j := startJoiner(here, there).says(joined)
	bound := maps.Clone(values)
	values["void"] = "any"
	for way, sides := range ways {
		for kind, value := range values {
			worker, _ := sides[0].consume(way + kind)
			ch, _ := sides[1].channel()
			must(t, ch.Publish("amq.headers", "", false, false, amqp.Publishing{Headers: amqp.Table{way + kind: value}, Body: []byte(way + kind)}))
			next(t, worker, way+kind)
		}
	}
	here.awaitStatus("queue theirs.time must wait")
	if output, status := here.run("import", "status", "-may-move", "-only", "(old|new).*"); status != 0 {
		t.Fatal(output)
	}

	// RabbitMQ unbinds only by the same types. A copy has them, also after a way there and back.
	for kind := range bound {
		here.consume("old." + kind)
		there.delete("old." + kind) // its consumer here brings it back
	}
	for way := range ways {
		for kind, value := range bound {
			awaitLong(t, "the copy of "+way+kind, func() error { return there.wantBindings(way+kind, 1) })
			must(t, there.do(func(ch *amqp.Channel) error {
				return ch.QueueUnbind(way+kind, "", "amq.headers", amqp.Table{way + kind: value})
			}))
			must(t, there.wantBindings(way+kind, 0))
		}
	}

	if strings.HasPrefix(peer.Version, "3.") { // it cannot hold a queue
		return
	}
	const expiry = 15 * time.Second
	there.declare("quorum", amqp.Table{"x-queue-type": "quorum", "x-expires": expiry.Milliseconds()})
	here.awaitReady("quorum", 0)
	here.consume("quorum")
	here.awaitStatus("queue quorum has moved")
	must(t, b.Kill())
	j.says("is not joined, so")
	there.publish("", "quorum", "waits")
	time.Sleep(2*expiry + 5*time.Second) // the queue must outlast this
	must(t, b.Start())
	worker, _ := here.consume("quorum")
	next(t, worker, "waits")
}

// wantBindings counts those of a queue to amq.headers.
func (s side) wantBindings(queue string, want int) error {
	page, err := readPage("guest:guest@" + s.http + "/api/bindings/%2F/e/amq.headers/q/" + queue)
	if n := strings.Count(page, "properties_key"); err != nil || n != want {
		return fmt.Errorf("the queue %s has %d bindings, want %d: %v", queue, n, want, err)
	}
	return nil
}

func TestRealRabbitMQWithoutStatisticsStillNamesItsClients(t *testing.T) {
	seed.Soak(t)
	_, there := startRabbitMQ(t, "management_agent.disable_metrics_collector = true")
	here, address := startPolylog(t), "amqp://"+there.amqp
	there.declare("orders", nil)
	_, leave := there.channel()
	j := startJoiner(here, there, "-amqp", address).says(joined)
	here.awaitStatus("CONNECTIONS - guest 127.0.0.1 1")
	here.awaitStatus("queue orders may move: the source keeps no statistics, so a worker that polls there gets nothing from here")

	// Only a count shows a consumer, and a count is a use.
	const expiry = 15 * time.Second
	for _, queue := range []string{"unused", "backlog"} {
		there.declare(queue, amqp.Table{"x-expires": expiry.Milliseconds()})
		here.awaitReady(queue, 0)
	}
	here.publish("", "backlog", "waits")
	here.awaitStatus("it does not expire now")
	awaitLong(t, "the end of the unused queue", func() error {
		if page, err := readPage("guest:guest@" + there.http + "/api/queues/%2F/unused?disable_stats=true"); !strings.Contains(page, "Not Found") {
			return fmt.Errorf("the source answers %s: %v", page, err)
		}
		return nil
	})
	worker, leaveWorker := there.consume("backlog")
	next(t, worker, "waits")
	leaveWorker()
	j.stop()
	finish := "import rabbitmq " + there.http + " -finish -definitions=false -amqp " + address + " -http " + here.http
	startCommand(t, finish).ends(1, "still at the source")
	leave()
	startCommand(t, finish).ends(0, "no longer joined")
}
