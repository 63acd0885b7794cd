package imports_test

import (
	"fmt"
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
			"does not ask LDAP", "no such plugin; the source has the plugin rabbitmq_recent_history_exchange",
		} {
			if !strings.Contains(output, words) {
				return fmt.Errorf("it lacks %q: %s", words, output)
			}
		}
		return nil
	})

	// Each side binds a queue by each kind of value, and gets the messages of the other.
	values := amqp.Table{"void": nil, "bytes": []byte("text"), "binary": []byte{0xff}, "whole": 5.0, "single": float32(0.1),
		"small": int8(5), "array": []any{"a", int64(1)}, "table": amqp.Table{"a": true}}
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
	bind(here, "decimal", amqp.Decimal{Scale: 1, Value: 15})
	bind(there, "theirs.decimal", amqp.Decimal{Scale: 2, Value: 314})
	bind(there, "theirs.time", time.Unix(1_700_000_000, 0))
	bind(there, "theirs.narrow", []any{int32(1)})
	bind(here, "narrow", []any{int32(1)})
	j := startJoiner(here, there).says(joined)
	values["void"] = "any"
	for way, sides := range ways {
		for kind, value := range values {
			worker, _ := sides[0].consume(way + kind)
			ch, _ := sides[1].channel()
			must(t, ch.Publish("amq.headers", "", false, false, amqp.Publishing{Headers: amqp.Table{way + kind: value}, Body: []byte(way + kind)}))
			next(t, worker, way+kind)
		}
	}
	here.awaitStatus("queue decimal must wait: the sides may route other messages to it")
	here.awaitStatus("queue narrow must wait")
	here.awaitStatus("queue theirs.decimal must wait")
	here.awaitStatus("queue theirs.narrow must wait")
	here.awaitStatus("queue theirs.time must wait")
	if output, status := here.run("import", "status", "-may-move", "-only", "(old|new).*"); status != 0 {
		t.Fatal(output)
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
	j.says("are apart")
	there.publish("", "quorum", "waits")
	time.Sleep(2*expiry + 5*time.Second) // the queue must outlast this
	must(t, b.Start())
	worker, _ := here.consume("quorum")
	next(t, worker, "waits")
}

func TestRealRabbitMQWithoutStatisticsStillNamesItsClients(t *testing.T) {
	seed.Soak(t)
	_, there := startRabbitMQ(t, "management_agent.disable_metrics_collector = true")
	here, address := startPolylog(t), "amqp://"+there.amqp
	there.declare("orders", nil)
	_, leave := there.channel()
	j := startJoiner(here, there, "-amqp", address).says(joined)
	here.awaitStatus("CONNECTIONS - guest 127.0.0.1 1")
	j.stop()
	finish := "import rabbitmq " + there.http + " -finish -definitions=false -amqp " + address + " -http " + here.http
	startCommand(t, finish).ends(1, "still at the source")
	leave()
	startCommand(t, finish).ends(0, "no longer joined")
}
