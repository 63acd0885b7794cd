package responses

import (
	"cmp"
	"fmt"
	"maps"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

const (
	retentionMillis = "retention.ms"
	ninetyDays      = "7776000000"
	inheritedSource = kmsg.ConfigSourceDynamicDefaultBrokerConfig // MirrorMaker copies it
)

var keepNinetyDays = []string{"--set", "retention.time=90d"}

func TestKafkaToolsReadBackWhatTheyWrote(t *testing.T) {
	t.Parallel()
	t.Run("1 node", func(t *testing.T) {
		t.Parallel()
		sim.Test(t)
		b := harness.Start(t, harness.Options{Alone: true})
		manageTopics(t, b.Kafka, 1)
		manageAccess(t, b.Kafka, asGuest)
	})
	for _, nodes := range []int{3, 5} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			t.Parallel()
			sim.Test(t)
			c := harness.StartCluster(t, harness.ClusterOptions{Nodes: nodes, Args: keepNinetyDays})
			must(t, admin.AwaitSettled(c))
			k, last := manageTopics(t, c.Nodes[0].Kafka, nodes), c.Nodes[nodes-1]
			if nodes == 3 {
				checkImport(k, c.Nodes[0].Kafka)
			}
			for _, stop := range []func() error{last.Stop, last.Kill} {
				must(t, stop())
				k.awaitHealth("factor-3", 1)
				k.awaitValue("factor-3", "min.insync.replicas", "2")
				must(t, last.Start())
				must(t, newTopicTool(t, last.Kafka, k.topics).plan())
				k.awaitHealth("factor-3", 0)
			}
			checkAccess := manageAccess(t, c.Nodes[0].Kafka, asGuest)
			must(t, last.Stop())
			checkAccess()
		})
	}
}

func TestPeersKafkaReadsBackWhatToolsWrote(t *testing.T) {
	seed.Soak(t)
	c, err := harness.LaunchKafkaCluster(3, "log.retention.hours=2160",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS")
	must(t, err)
	defer c.Close()
	k := manageTopics(t, c.Nodes[0].Address, 3)
	checkImport(k, c.Nodes[0].Address)
	checkAccess := manageAccess(t, c.Nodes[0].Address)
	must(t, c.Nodes[2].Kill())
	k.awaitHealth("factor-3", 1)
	checkAccess()
}

// manageTopics creates and changes topics in every way, and returns the tool with an empty plan.
func manageTopics(t *testing.T, address string, nodes int) *topicTool {
	k, ctx := newTopicTool(t, address, map[string]managedTopic{}), t.Context()
	for factor := 1; factor <= nodes; factor++ {
		k.create(fmt.Sprint("factor-", factor), managedTopic{4, factor, nil})
	}
	if _, err := k.CreateTopic(ctx, 1, int16(nodes+1), nil, "too-many"); err != kerr.InvalidReplicationFactor {
		t.Errorf("a factor above the number of nodes: %v", err)
	}
	_, err := k.CreateTopic(ctx, 1, -1, nil, "default")
	must(t, err)
	k.topics["default"] = managedTopic{1, min(nodes, 3), nil}
	k.awaitValue("default", "min.insync.replicas", fmt.Sprint(min(nodes, 2)))

	// A setting is the topic's own even if it has the default value.
	every, err := k.settings("default")
	must(t, err)
	every[retentionMillis], every["min.insync.replicas"], every["cleanup.policy"] = "3600000", "3", "compact,delete"
	k.create("every", managedTopic{1, 1, every})
	k.create("changed", managedTopic{1, 1, map[string]string{"segment.ms": "3600000"}})
	k.settle()
	k.replace("changed", map[string]string{retentionMillis: "60000", "compression.type": "lz4"})
	k.remove("changed", "compression.type")

	brokers, err := k.BrokerMetadata(ctx)
	must(t, err)
	moved, err := k.AlterPartitionAssignments(ctx, kadm.AlterPartitionAssignmentsReq{"changed": {0: brokers.Brokers.NodeIDs()}})
	must(t, cmp.Or(err, moved.Error()))
	canceled, err := k.AlterPartitionAssignments(ctx, kadm.AlterPartitionAssignmentsReq{"default": {0: nil}})
	if err != nil || canceled.Error() != kerr.NoReassignmentInProgress {
		t.Errorf("canceling a reassignment: %v, %v", canceled, err)
	}
	grown, err := k.UpdatePartitions(ctx, 2, "changed")
	must(t, cmp.Or(err, grown.Error()))
	k.topics["changed"] = managedTopic{2, nodes, k.topics["changed"].settings}
	k.settle()
	k.awaitHealth("changed", 0)
	return k
}

// checkImport imports the topics of three nodes that retain 90 days, and points their tool at the
// copies.
func checkImport(source *topicTool, address string) {
	t := source.t
	c := harness.StartCluster(t, harness.ClusterOptions{})
	must(t, admin.AwaitSettled(c))
	for _, flag := range []string{"", " -finish"} {
		admin.LoginSays(t, c.Nodes[0], "import kafka "+address+" -acls=false"+flag, 0)
	}
	k := newTopicTool(t, c.Nodes[1].Kafka, maps.Clone(source.topics))
	k.awaitValue("default", retentionMillis, ninetyDays, inheritedSource)
	for _, tool := range []*topicTool{source, k} {
		tool.replace("default", map[string]string{retentionMillis: "-1"})
		tool.settle()
		tool.remove("default", retentionMillis)
		tool.remove("default", retentionMillis)
		for _, name := range []string{"default", "changed"} {
			tool.replace(name, nil)
			tool.awaitValue(name, retentionMillis, ninetyDays)
		}
	}
}

var asGuest = kgo.SASL(plain.Auth{User: "guest", Pass: "guest"}.AsMechanism())

// manageAccess writes a user, an ACL and a quota, reads them back, and returns that check.
func manageAccess(t *testing.T, address string, login ...kgo.Opt) (check func()) {
	dial := func() *kadm.Client {
		c, err := kadm.NewOptClient(append(login, kgo.SeedBrokers(address))...)
		must(t, err)
		t.Cleanup(c.Close)
		return c
	}
	c, ctx := dial(), t.Context()
	users, err := c.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{User: "app", Mechanism: kadm.ScramSha512, Iterations: 4100, Password: "secret"}})
	must(t, cmp.Or(err, users.Error()))
	acl := kadm.NewACLs().Allow("User:app").AllowHosts("*").Topics("factor-").ResourcePatternType(kadm.ACLPatternPrefixed).Operations(kadm.OpRead)
	_, err = c.CreateACLs(ctx, acl)
	must(t, err)
	_, err = c.AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "user", Name: new("app")}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 4000}},
	}})
	must(t, err)
	check = func() {
		c := dial()
		client.Await(t, "the user, the ACL and the quota", func() error {
			users, userErr := c.DescribeUserSCRAMs(ctx, "app")
			acls, aclErr := c.DescribeACLs(ctx, acl)
			quotas, quotaErr := c.DescribeClientQuotas(ctx, false, nil)
			if err := cmp.Or(userErr, aclErr, quotaErr); err != nil {
				return err
			}
			const want = "[SCRAM-SHA-512=iterations=4100] [{User:app * TOPIC factor- PREFIXED READ ALLOW}] [{{user=app} [producer_byte_rate=4000.000000]}]"
			if got := fmt.Sprint(users["app"].CredInfos, acls[0].Described, quotas); got != want {
				return fmt.Errorf("got %s, want %s", got, want)
			}
			return nil
		})
	}
	check()
	return check
}

func TestKafkaToolsLeaveTheSettingsOfOtherProtocols(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := harness.Start(t, harness.Options{Alone: true})
	k, conn := newTopicTool(t, b.Kafka, map[string]managedTopic{}), client.DialAMQP(t, b)
	k.create("declared", managedTopic{1, 1, map[string]string{"route.exchange": "amq.direct", retentionMillis: "-1"}})
	k.create("routed", managedTopic{1, 1, nil})
	admin.LoginSays(t, b, "topic set routed route.exchange=amq.fanout", 0)
	admin.CallAPI(t, b.HTTP, "PUT policies/%2F/ttl", `{"pattern":"^expiring$","definition":{"message-ttl":86400000}}`)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "declared", nil)
	client.PublishConfirmed(t, conn, "declared", "m")
	must(t, client.Get(t, ch, "declared").Ack(false))
	for name, arguments := range map[string]amqp.Table{
		"retained": {"x-ack-policy": "retain"}, "stream": {"x-queue-type": "stream", "x-max-age": "90D"}, "expiring": nil,
	} {
		client.Declare(t, ch, name, arguments)
		k.topics[name] = managedTopic{1, 1, nil}
	}
	k.replace("stream", map[string]string{retentionMillis: "-1"})
	k.settle()
	expectInherited := func(k *topicTool) {
		for _, want := range [][3]string{
			{"routed", "route.exchange", "amq.fanout"}, {"retained", "ack.policy", "retain"},
			{"stream", retentionMillis, ninetyDays}, {"expiring", "message.timestamp.type", "LogAppendTime"},
		} {
			k.replace(want[0], nil)
			k.awaitValue(want[0], want[1], want[2], inheritedSource)
		}
	}
	expectInherited(k)
	k.replace("declared", map[string]string{retentionMillis: "-1"})
	k.awaitValue("declared", "route.exchange", "amq.direct", inheritedSource)
	must(t, client.ExpectText(b.Log(), "AlterConfigs omits route.exchange"))

	next := harness.Start(t, harness.Options{Alone: true})
	admin.LoginSays(t, next, "import kafka "+b.Kafka+" -acls=false", 1, "left: the queue of topic 'expiring'")
	copies := newTopicTool(t, next.Kafka, k.topics)
	expectInherited(copies)
	for _, tool := range []*topicTool{k, copies} {
		tool.remove("routed", "route.exchange")
		tool.awaitValue("routed", "route.exchange", "")
	}
}

func TestRetentionSurvivesAnAdoptionAndAnUnpairing(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := harness.Start(t, harness.Options{Alone: true})
	k, ch := newTopicTool(t, b.Kafka, map[string]managedTopic{}), client.OpenChannel(t, client.DialAMQP(t, b))
	client.Produce(t, client.Kafka(t, b, kgo.AllowAutoTopicCreation()), client.Record("events", 0, "m"))
	k.topics["events"] = managedTopic{1, 1, nil}
	k.replace("events", map[string]string{retentionMillis: ninetyDays})
	for range 2 {
		client.Declare(t, ch, "events", amqp.Table{"x-queue-type": "stream", "x-max-age": "1h"})
		must(t, k.plan())
	}
	must(t, client.ExpectText(b.Log(), "keeps its topic's retention.ms="+ninetyDays))
	k.replace("events", nil)
	k.awaitValue("events", retentionMillis, "3600000", inheritedSource)

	admin.LoginSays(t, b, "exchange pair amq.topic -topic-per key -match ^paired retention.ms="+ninetyDays, 0)
	k.create("paired", managedTopic{1, 1, nil})
	admin.LoginSays(t, b, "exchange unpair amq.topic", 0)
	must(t, k.plan())
	k.replace("paired", nil)
	k.awaitValue("paired", retentionMillis, ninetyDays, inheritedSource)
}
