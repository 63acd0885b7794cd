package e2e

import (
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestCommandsKnowShareGroups(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	conn := client.DialAMQP(t, b)
	client.Declare(t, client.OpenChannel(t, conn), "orders", nil)
	client.PublishConfirmed(t, conn, "orders", client.Numbered("order", 5)...)
	c := client.Kafka(t, b, kgo.ShareGroup("audit"), kgo.ConsumeTopics("orders"))
	admin.CommandSoonSays(t, b, "group show audit", "share group audit: 1 member", "orders 0 5 5 0")
	admin.AwaitAPI(t, b, "polylog/groups/%2F/audit", `"type":"share"`)
	admin.AwaitAPI(t, b, "polylog/topics/%2F/orders/offsets", `"audit"`)
	c.Close()
	admin.CommandSoonSays(t, b, "group reset audit orders -to 3", "0 5 3 2")
	admin.CommandSays(t, b, "move orders -to-group audit", 1, "Share")
	c = client.Kafka(t, b, kgo.ShareGroup("audit"), kgo.ConsumeTopics("orders"))
	if first := c.PollRecords(t.Context(), 1).Records(); len(first) != 1 || string(first[0].Value) != "order 3" {
		t.Fatalf("the group began with %v", first)
	}
}

// A queue moves to a group with the new protocol, keeps its messages for it, and moves back.
func TestCommandsKnowGroupsWithTheNewProtocol(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv, "POLYLOG_GROUP_REPLAY_WINDOW=0s"}})
	conn := client.DialAMQP(t, b)
	client.Declare(t, client.OpenChannel(t, conn), "orders", amqp.Table{"x-ack-policy": "until-read"})
	orders := client.Numbered("order", 5)
	client.PublishConfirmed(t, conn, "orders", orders...)
	admin.CommandSays(t, b, "move orders -to-group billing", 0)
	c := client.Kafka(t, b, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.ServerSideBalancer(), kgo.DisableAutoCommit())
	must(t, c.CommitRecords(t.Context(), c.PollRecords(t.Context(), 1).Records()...))
	admin.CommandSoonSays(t, b, "group show billing", "consumer group billing: 1 member", "orders 0 1 5 4")
	admin.AwaitAPI(t, b, "polylog/groups/%2F/billing", `"type":"consumer"`)
	admin.CommandSays(t, b, "group reset billing orders -to 3", 1, "member")
	c.Close()
	admin.CommandSoonSays(t, b, "group reset billing orders -to 3", "0 1 3 2")
	admin.CommandSays(t, b, "move orders -from-group billing", 0)
	client.ExpectConsumed(t, conn, "orders", orders[3:])

	client.PublishConfirmed(t, conn, "orders", "late")
	client.ExpectConsumed(t, conn, "orders", []string{"late"})
	admin.CommandSoonSays(t, b, "topic show orders", "log 3 records") // from the group's offset on
	admin.CommandSays(t, b, "group reset billing orders -to latest", 0)
	admin.CommandSoonSays(t, b, "topic show orders", "log 0 records")
}

func TestGroupSetChangesSettingsAndKnowsTheQueue(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	admin.CommandSays(t, b, "group set jobs share.delivery.count.limit=2 share.record.lock.duration.ms=5000", 0, "2 settings", "share.delivery.count.limit=2")
	admin.LoginSays(t, b, "group set jobs share.record.lock.duration.ms=1", 1, "from 1000")
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, b)), "jobs", amqp.Table{"x-message-ttl": 60_000})
	admin.AwaitAPI(t, b, "overview", "share.delivery.count.limit (its members get no messages)")
	admin.LoginSays(t, b, "group set jobs share.delayed.retry.min.ms=10", 1, "policy key delayed-retry-min")
	for _, command := range askForPlan(t, "", "-queue", "jobs", "-http", b.HTTP).Queues[0].Share {
		admin.LoginSays(t, b, strings.Join(command, " "), 0)
	}
	admin.LoginSays(t, b, "group set jobs", 0, "1 setting share.record.lock.duration.ms=5000")
	admin.LoginSays(t, b, "plan -queue missing", 1, "no queue missing")

	admin.CallAPI(t, b.HTTP, "PUT users/ann", `{"password":"sesame","tags":"management"}`)
	admin.CallAPI(t, b.HTTP, "PUT permissions/%2F/ann", `{"configure":"^ann","write":"^dlq.ann","read":""}`)
	const asAnn = " -user ann -password-file -"
	admin.LoginSays(t, b, "group set jobs -reset share.record.lock.duration.ms"+asAnn, 1, "refused")
	admin.LoginSays(t, b, "group set ann errors.deadletterqueue.topic.name=dlq.bob"+asAnn, 1, "refused")
	admin.LoginSays(t, b, "group set ann errors.deadletterqueue.topic.name=dlq.ann"+asAnn, 0)
}

func TestCommandsTakeAddressAndVhostFromTheEnvironment(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	says := func(line, want string) {
		t.Helper()
		env := []string{"POLYLOG_CLIENT_HTTP=" + b.HTTP, "POLYLOG_CLIENT_VHOST=shop"}
		if out, _ := admin.RunCommand(t, harness.Command{Args: strings.Fields(line), Env: env}); !strings.Contains(out, want) {
			t.Errorf("polylog %s should say %q:\n%s", line, want, out)
		}
	}
	says("ready", "ready")
	says("vhost add shop", "shop")
	says("permission set guest .* .* .*", "shop")
	says("topic create orders", "created")
	says("queue create jobs -vhost /", "jobs")
	admin.LoginSays(t, b, "topic show orders -vhost shop", 0)
	says("plan -vhost /", "polylog move jobs -to-group jobs -vhost /")
	says("export", `"jobs"`)
}

func TestAnAdministratorsLoginIsEnoughForABackup(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	admin.CallAPI(t, b.HTTP, "PUT users/ann", `{"password":"sesame","tags":"monitoring,policymaker"}`)
	admin.LoginSays(t, b, "backup "+t.TempDir()+" -user ann -password-file -", 1, "administrator")
	admin.LoginSays(t, b, "backup "+t.TempDir()+" -user guest -password-file -", 1, "refused")
	admin.LoginSays(t, b, "backup "+t.TempDir(), 0, "complete and verified")
}

func TestEachTargetChoosesThePartitionByItself(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := harness.Start(t, harness.Options{})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	for name, key := range map[string]string{"a": "none", "b": "none", "keyed": "header:customer"} {
		client.Declare(t, ch, name, amqp.Table{"x-partitions": 2, "x-record-key-from": key})
		must(t, ch.QueueBind(name, "", "amq.fanout", false, nil))
	}
	admin.LoginSays(t, b, "topic create entry route.exchange=amq.fanout route.key=topic", 0)
	var records []*kgo.Record
	for i := range 4 { // each with a connection of its own
		publisher := client.OpenChannel(t, client.DialAMQP(t, b))
		must(t, publisher.Confirm(false))
		client.NewConfirmer(t, publisher).Sends("amq.fanout", "", amqp.Publishing{Headers: amqp.Table{"customer": "c"}}, true)
		r := client.Record("entry", 0, "")
		r.Key, r.Headers = []byte{byte('0' + i)}, []kgo.RecordHeader{{Key: "customer", Value: []byte("c")}}
		records = append(records, r)
	}
	expectFullest := func(name string, want int64) {
		if _, ends := client.Bounds(t, b, name); max(ends[0], ends[1]) != want {
			t.Errorf("the partitions of %s end at %v", name, ends)
		}
	}
	expectFullest("a", 2)
	expectFullest("b", 2)
	client.Produce(t, client.Kafka(t, b), records...)
	expectFullest("keyed", 8)
}

// A node of a cluster fills a response in another way than a single node.
func TestAFailingJobDoesNotStopAShareWorkerInACluster(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	sim.Test(t)
	b := harness.StartCluster(t, harness.ClusterOptions{}).Nodes[0]
	conn := client.DialAMQP(t, b)
	client.Declare(t, client.OpenChannel(t, conn), "jobs", nil)
	client.PublishConfirmed(t, conn, "jobs", client.Numbered("job", 100)...)
	worker := client.ClusterKafka(t, b, kgo.ShareGroup("jobs"), kgo.ConsumeTopics("jobs"), kgo.ShareMaxRecords(10), kgo.ShareMaxRecordsStrict())
	for done, failures := 0, 0; done < 99; {
		for _, r := range worker.PollFetches(t.Context()).Records() {
			if r.Offset > 0 {
				done++
			} else if failures++; failures > 30 {
				t.Fatalf("only %d jobs are done after %d failures", done, failures)
			} else {
				r.Ack(kgo.AckRelease)
			}
		}
		must(t, worker.FlushAcks(t.Context()))
	}
}

func TestPlanKnowsWhetherTheShareGroupConsumesItsQueue(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, b)), "jobs", nil)
	client.CreateTopic(t, b, "other", 1)
	for _, topic := range []string{"other", "jobs"} {
		member := client.Kafka(t, b, kgo.ShareGroup("jobs"), kgo.ConsumeTopics(topic))
		admin.CommandSoonSays(t, b, "group show jobs", "1 member", topic+" 0 0 0 0")
		if q := askForPlan(t, "", "-http", b.HTTP).Queues[0]; q.Done != (topic == "jobs") || len(q.Switch) > 0 {
			t.Errorf("while the group reads %s, the plan has %+v", topic, q)
		}
		member.Close()
		admin.CommandSoonSays(t, b, "group show jobs", "0 members")
	}
	admin.CommandSays(t, b, "move jobs -to-group jobs -dry-run", 1, "polylog group delete")
}
