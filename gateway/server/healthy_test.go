package server

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/paho"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/gateway/management/polylog"
	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// reject publishes a message to a queue, and rejects it.
func (b *strictBroker) reject(queue string) {
	b.confirmed("", queue, text("broken"))
	m, _, err := b.channel().Get(queue, false)
	b.must(err)
	b.must(m.Reject(false))
}

func TestJobsThatHavePassedADelayQueueAreNoFailures(t *testing.T) {
	b := launchConnected(t, nil)
	consumeOnce := func(queue string) {
		ch := b.channel()
		_, err := ch.Consume(queue, "", false, false, false, false, nil)
		b.must(err)
		b.must(ch.Close())
	}
	for _, c := range []struct {
		from, to, consumed string
		hasFailed          bool
	}{
		{"timer", "jobs", "jobs", false},
		{"mail.delay.5000", "mail", "", false},
		{"later", "no-worker-yet", "", false},
		{"drained.delay", "invoices", "drained.delay", false},
		{"retry-payments", "payments.dlq", "retry-payments", true},
		{"slow", "too-late", "slow too-late", true},
		{"never-started", "dead", "", true},
	} {
		b.declare(c.to, nil)
		b.declare(c.from, amqp091.Table{"x-message-ttl": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": c.to})
		for queue := range strings.FieldsSeq(c.consumed) {
			consumeOnce(queue)
		}
		b.confirmed("", c.from, text("job"))
		b.messages(c.to, 1)
		var got string
		seed.Await(t, "a whole search", func() bool {
			got = b.manage("GET", "polylog/dead-letters/%2F", "")
			return strings.Contains(got, `"done":true`)
		})
		if strings.Contains(got, `"name":"`+c.to+`"`) != c.hasFailed {
			t.Errorf("after a job has gone from %s to %s, the dead letters are %s", c.from, c.to, got)
		}
	}
	b.declare("picky", amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "jobs"})
	b.reject("picky")
	b.messages("jobs", 2)
	b.confirmed("", "timer", text("job"))
	b.messages("jobs", 3)
	b.manage("DELETE", "queues/%2F/timer", "")
	b.awaitAnswer("GET", "polylog/dead-letters/%2F", `"name":"jobs"`)
	b.manage("DELETE", "polylog/topics/%2F/jobs/dead-letters", "")
	b.wantBodies("jobs", "job", "job")
}

func TestAJobThatAnOperatorRemovesMakesNoOtherAFailure(t *testing.T) {
	b := launchConnected(t, nil)
	b.declare("jobs", nil)
	b.declare("timer", amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "jobs"})
	b.confirmed("", "timer", text("unwanted"))
	b.manage("POST", "queues/%2F/timer/get", `{"count":1,"ackmode":"ack_requeue_false","encoding":"auto"}`)
	b.confirmed("", "timer", amqp091.Publishing{Body: []byte("job"), Expiration: "1"})
	b.messages("jobs", 1)
	b.manage("DELETE", "polylog/topics/%2F/jobs/dead-letters", "")
	b.wantBodies("jobs", "job")
}

func TestPurgeTellsOfAllThatItDestroys(t *testing.T) {
	began := time.Now().Add(-time.Second).UnixMilli()
	b := launchConnected(t, nil)
	b.declare("parks", amqp091.Table{
		"x-queue-type": "quorum", "x-overflow": "reject-publish", "x-dead-letter-exchange": "missing", "x-dead-letter-strategy": "at-least-once",
	})
	for _, queue := range []string{"keeps", "other"} {
		b.declare(queue, amqp091.Table{"x-dead-letter-exchange": "missing"})
	}
	b.reject("other")
	for queue, want := range map[string]string{"parks": `{"purged":1,"parked":1`, "keeps": `{"purged":1,"undelivered":1`} {
		b.reject(queue)
		b.confirmed("", queue, text("ready"))
		path := "polylog/topics/%2F/" + queue + "/purge"
		b.awaitAnswer("POST", path+"?dry-run=true", want+`,"dry_run":true}`)
		b.awaitAnswer("POST", path, want+"}")
	}
	b.awaitAnswer("POST", "polylog/topics/%2F/other/purge?dry-run=true", `"undelivered":1`)
	if n, err := b.channel().QueuePurge("other", false); n != 0 || err != nil {
		t.Errorf("AMQP's purge counts %d: %v", n, err)
	}
	b.awaitProblem("parked-purged", `"other" in vhost "/" has also dropped 1 message from __undelivered`)

	var shown polylog.Shown
	b.must(json.Unmarshal([]byte(b.manage("GET", "polylog/topics/%2F/keeps", "")), &shown))
	var queue, overview struct{ Polylog stats.Account }
	b.must(json.Unmarshal([]byte(b.manage("GET", "queues/%2F/keeps", "")), &queue))
	b.must(json.Unmarshal([]byte(b.manage("GET", "overview", "")), &overview))
	for _, since := range []int64{shown.CountedSince, b.problem("parked-purged").CountedSince, queue.Polylog.CountedSince, overview.Polylog.CountedSince} {
		if since < began || since > b.now().UnixMilli() {
			t.Errorf("a count begins at %d, and the test at %d", since, began)
		}
	}
}

func TestSleepingDeviceIsAProblemOnlyIfItLosesItsOwnMessage(t *testing.T) {
	t.Parallel()
	for kind, set := range map[string]settings{"overtaken": nil, "slow-subscriber": {"mqtt.backlog_records": "1"}} {
		t.Run(kind, func(t *testing.T) {
			b := launchConnected(t, set)
			oversleep := func(device, commanded string) {
				b.sleep(device, "fleet/"+device+"/cmd")
				b.publishMQTT("fleet/"+commanded+"/cmd", "open")
				b.publishMQTT("fleet/other/state", "1", "2")
				fleet, err := b.views.topics.Find("/", "fleet")
				b.must(err)
				seed.Await(t, "the records are out of reach", func() bool {
					if set == nil {
						b.must(b.views.topics.SweepRetention(t.Context(), topic.Defaults{Retention: time.Millisecond, RetentionBytes: -1}))
					}
					live, _ := b.store.Live(fleet.Shards[0])
					return set != nil || live == 0
				})
				before := b.views.sessions.Stats().Overtaken
				c := b.wake(device, "")
				seed.Await(t, "the device has skipped them", func() bool { return b.views.sessions.Stats().Overtaken > before })
				b.must(c.Disconnect(&paho.Disconnect{}))
				b.manage("DELETE", "polylog/sessions/%2F/"+device, "")
			}
			oversleep("lamp", "other")
			if b.look(); len(b.problems()) > 0 {
				t.Fatalf("the problems are %+v", b.problems())
			}
			oversleep("door", "door")
			b.awaitProblem(kind, `of "fleet" in vhost "/". One affected reader is client "door"`)
		})
	}
}

func TestOnlyMessagesThatWereMeantForAQueueCountAsUnbound(t *testing.T) {
	b := launchConnected(t, nil)
	b.must(b.channel().ExchangeDeclare("celeryev", "topic", true, false, false, false, nil))
	tx := b.channel()
	b.must(tx.Tx())
	for _, to := range [][2]string{{"celeryev", "task.sent"}, {"", "amq.gen-gone"}, {"", "ordres"}, {"amq.direct", "orders"}} {
		b.confirmed(to[0], to[1], text("unheard"))
		b.must(tx.Publish(to[0], to[1], false, false, text("unheard")))
	}
	b.must(tx.TxCommit())
	seed.Await(t, "half of the unroutable messages count", func() bool {
		return b.figure("polylog_amqp_unroutable_total") == 8 && b.figure("polylog_amqp_unbound_total") == 4
	})
}
