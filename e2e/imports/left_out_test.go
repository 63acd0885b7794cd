package imports_test

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestImportFromRabbitMQLeavesOddQueuesAndMovesTheOthers(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	source := harness.Start(t, harness.Options{Alone: true})
	b := harness.Start(t, harness.Options{Args: []string{"--set", "amqp.message_max=64KiB"}})
	there, here := rabbitSide{t, source.AMQP, source.HTTP}, rabbitSide{t, b.AMQP, b.HTTP}
	ch := there.furnish(map[string]amqp.Table{
		"jobs": nil, "held": nil, "large": nil,
		"full": {"x-max-length": int32(3), "x-overflow": "reject-publish"},
	})
	must(t, publishNumbered(ch, "full", 0, 2))
	line := "rabbitmq http://mover:" + sourcePassword + "@" + there.http
	importSays(t, b, line, 0)
	must(t, errors.Join(publishNumbered(ch, "full", 2, 5), publishNumbered(ch, "held", 0, 1), publishNumbered(ch, "large", 0, 2)))
	must(t, ch.Publish("", "large", false, false, amqp.Publishing{Body: make([]byte, 100<<10)}))
	must(t, errors.Join(publishNumbered(ch, "large", 2, 4), publishNumbered(ch, "jobs", 0, 10)))
	if _, got, err := there.channel().Get("held", false); !got {
		t.Fatal("no message to hold:", err)
	}
	there.addClosedVhost()

	importSays(t, b, line+" -dry-run", 1, closedVhostIsLeft, "'full' in vhost 'shop' has 3 messages at the source and 2 here, and a length limit of 3")
	importSays(t, b, line+" -finish -patience 10s", 1, "has left 4 objects", "shop jobs 10 0 10 0 10 queue", closedVhostIsLeft,
		"left: queue 'large' in vhost 'shop'", "amqp.message_max", "left: queue 'full' in vhost 'shop': the queue is at its length limit here",
		"left: queue 'held' in vhost 'shop': it has 1 unacknowledged messages at the source")
	here.wantNumbered("jobs", 0, 10, nil)
	here.wantNumbered("large", 0, 2, nil)
	here.wantNumbered("full", 0, 3, nil)
	there.wantNumbered("full", 3, 5, nil)
	if n := client.Ready(t, ch, "large"); n != 3 {
		t.Errorf("the source has %d messages left, want 3", n)
	}
}

func TestAnImportTakesNothingThatALimitHereWouldDrop(t *testing.T) {
	t.Parallel()
	source, b := harness.Start(t, harness.Options{Alone: true}), harness.Start(t, harness.Options{})
	there, here := rabbitSide{t, source.AMQP, source.HTTP}, rabbitSide{t, b.AMQP, b.HTTP}
	atSource := map[string]amqp.Table{"short": nil, "brief": nil, "light": nil, "roomy": nil, "same": {"x-message-ttl": int32(600_000)}}
	ch := there.furnish(atSource)
	here.furnish(map[string]amqp.Table{"short": {"x-max-length": int32(2)}, "light": {"x-max-length-bytes": int32(2)}, "roomy": {"x-max-length": int32(3)}})
	here.put("permissions/shop/guest", `{"configure":".*","write":".*","read":".*"}`)
	here.put("policies/shop/brief", `{"pattern": "^brief$", "definition": {"message-ttl": 1}}`)
	for name := range atSource {
		must(t, publishNumbered(ch, name, 0, 3))
	}

	line, short := "rabbitmq http://mover:"+sourcePassword+"@"+there.http, "left: queue 'short' in vhost 'shop': it has max-length=2 here"
	importSays(t, b, line+" -dry-run", 1, short)
	importSays(t, b, line, 1, short, "left: queue 'brief' in vhost 'shop': it has message-ttl=1 here",
		"warning: 'roomy' in vhost 'shop' has max-length=3 here", "left: queue 'light' in vhost 'shop': it has max-length-bytes=2 here", "has left 3 objects")
	there.wantNumbered("light", 0, 3, nil)
	there.wantNumbered("short", 0, 3, nil)
	there.wantNumbered("brief", 0, 3, nil)
	here.wantNumbered("roomy", 0, 3, nil)
	here.wantNumbered("same", 0, 3, nil)
}

func TestRealRabbitMQMovesInAndNamesWhatWasTakenAMomentAgo(t *testing.T) {
	there, _ := startSourceRabbitMQ(t)
	b := harness.Start(t, harness.Options{})
	ch := there.furnish(map[string]amqp.Table{"classic": nil, "quorum": {"x-queue-type": "quorum"}})
	_, err := ch.QueueDeclare("own", false, false, true, false, nil)
	must(t, errors.Join(err, ch.Publish("", "own", false, false, amqp.Publishing{})))
	for _, name := range []string{"classic", "quorum"} {
		must(t, publishNumbered(ch, name, 0, 3))
		client.Get(t, ch, name)
	}
	importSays(t, b, "rabbitmq http://mover:"+sourcePassword+"@"+there.http+" -finish", 1,
		"left: queue 'classic' in vhost 'shop': it has 1 unacknowledged", "left: queue 'quorum' in vhost 'shop': it has 1 unacknowledged",
		"left: queue 'own' in vhost 'shop': it is exclusive, and has 1 messages", "has left 3 objects")
}

func TestADryRunForeseesQueuesThatCannotBeReadOrWritten(t *testing.T) {
	t.Parallel()
	source, b := harness.Start(t, harness.Options{Alone: true}), harness.Start(t, harness.Options{})
	there, here := rabbitSide{t, source.AMQP, source.HTTP}, rabbitSide{t, b.AMQP, b.HTTP}
	ch := there.furnish(map[string]amqp.Table{"jobs": nil, "secret": nil, "empty": nil, "log": nil})
	must(t, errors.Join(publishNumbered(ch, "jobs", 0, 1), publishNumbered(ch, "secret", 0, 1), publishNumbered(ch, "log", 0, 1)))
	there.put("permissions/shop/mover", `{"configure":".*","write":".*","read":"^(?!secret|empty)"}`)
	here.furnish(map[string]amqp.Table{"jobs": nil, "secret": nil, "empty": nil, "log": {"x-queue-type": "stream"}})
	here.put("permissions/shop/guest", `{"configure":".*","write":".*","read":".*"}`)

	line, isStream := "rabbitmq http://mover:"+sourcePassword+"@"+there.http+" -definitions=false", "'log' is a queue at the source, but a stream"
	importSays(t, b, line+" -dry-run", 1, `left: queue 'secret' in vhost 'shop': the user "mover" may not read it`, isStream, "would leave 2 objects")
	importSays(t, b, line, 1, "left: queue 'secret'", isStream, "has left 2 objects")
}

const closedVhostIsLeft = "left: queue 'q' in vhost 'closed': the source says 530"

// addClosedVhost adds a vhost with a queue, which the user mover may not enter.
func (s rabbitSide) addClosedVhost() {
	s.put("vhosts/closed", "{}")
	s.put("queues/closed/q", `{"durable": true}`)
}

func TestAQueueDoesNotExpireWhileItIsImported(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	source, b := harness.Start(t, harness.Options{Alone: true}), harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	there, here := rabbitSide{t, source.AMQP, source.HTTP}, rabbitSide{t, b.AMQP, b.HTTP}
	must(t, publishNumbered(there.furnish(map[string]amqp.Table{"session": nil}), "session", 0, 5))
	here.furnish(map[string]amqp.Table{"session": {"x-expires": int32(12_000)}})
	follower := startImport(t, b, "rabbitmq http://mover:"+sourcePassword+"@"+there.http+" -follow")
	admin.CommandSoonSays(t, b, "topic show session -vhost shop", "5 ready")
	client.Declare(t, here.channel(), "unused", amqp.Table{"x-expires": int32(13_000)})
	await(t, "the expiry of a queue that was used later", func() error { return admin.CheckCommand(t, b, "topic show unused -vhost shop", 1) })
	here.wantNumbered("session", 0, 5, nil)
	follower.cancel()
	follower.ends(t, 0)
}

func TestAQueueDoesNotExpireAtTheSourceWhileItWaitsForItsTurn(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	source, b := harness.Start(t, harness.Options{Alone: true}), harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	there, here := rabbitSide{t, source.AMQP, source.HTTP}, rabbitSide{t, b.AMQP, b.HTTP}
	// With few channels the queues take turns of half a second, and the last would come too late.
	expiring, lasting := map[string]amqp.Table{}, map[string]amqp.Table{}
	for i := range 64 {
		name := fmt.Sprint("q", i)
		expiring[name], lasting[name] = amqp.Table{"x-expires": int32(4000), "x-message-ttl": int32(600_000)}, nil
		if i%8 == 0 {
			expiring[name]["x-queue-type"] = "quorum"
		}
	}
	local, ch := here.furnish(lasting), there.furnish(expiring)
	here.put("permissions/shop/guest", `{"configure":".*","write":".*","read":".*"}`)
	for name := range expiring {
		must(t, publishNumbered(ch, name, 0, 1))
	}
	there.put("user-limits/mover/max-channels", `{"value": 30}`)
	follower := startImport(t, b, "rabbitmq http://mover:"+sourcePassword+"@"+there.http+" -vhosts shop -definitions=false -follow")
	for name := range expiring {
		client.AwaitReady(t, local, name, 1)
	}
	follower.cancel()
	follower.ends(t, 0, "their messages can EXPIRE at the source")
}

func TestImportFromKafkaLeavesOddTopicsAndTellsOfOddGroups(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	fake, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.EnableSASL(), kfake.EnableACLs(), kfake.Superuser("SCRAM-SHA-512", "mover", sourcePassword))
	must(t, err)
	t.Cleanup(fake.Close)
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	there := newKafkaBroker(t, fake.ListenAddrs()[0], kgo.SASL(scram.Auth{User: "mover", Pass: sourcePassword}.AsSha512Mechanism()))
	here := newKafkaBroker(t, b.Kafka, kgo.SASL(scram.Auth{User: "guest", Pass: "guest"}.AsSha512Mechanism()))
	for _, name := range []string{"amq.events", "frozen", "orders"} {
		there.create(name, 1)
		client.Produce(t, there.client(), importedRecords(name, 0, 100)...)
	}
	_, err = there.CreateACLs(t.Context(), kadm.NewACLs().Deny("User:*").Topics("frozen").ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpWrite))
	must(t, err)
	there.commit("billing", "orders", 80)
	there.commit("ahead", "orders", 500)
	there.commit("both", "orders", 1)
	there.commit("both", "amq.events", 1)

	line := "kafka " + fake.ListenAddrs()[0] + " -source-user mover -source-password-file " + fileWith(t, sourcePassword)
	importSays(t, b, line+" -dry-run", 1, "left: topic 'amq.events'", "would leave 1 object", `denies everybody WRITE on TOPIC "frozen"`)
	follower := startImport(t, b, line+" -follow")
	await(t, "the follower", func() error {
		return follower.says(`group "billing" has no members at the source`, `group "both" also reads topic 'amq.events'`,
			`group "ahead" has offset 500 in partition 0 of topic 'orders', which is beyond its end`)
	})
	admin.CommandSays(t, b, "topic set orders ack.policy=delete", 1, "is being imported")
	admin.CommandSays(t, b, "move orders -to-group g", 1, "being imported")
	there.commit("billing", "orders", 10)
	await(t, "the follower", func() error { return follower.says(`group "billing" are not copied: it is further here`) })
	follower.cancel()
	follower.ends(t, 1, "left: topic 'amq.events'")
	if n := strings.Count(follower.out.String(), "its offsets are here"); n != 1 {
		t.Errorf("%d groups were announced:\n%s", n, &follower.out)
	}
	here.wantCommitted("billing", "orders", 80)

	importSays(t, b, line+" -finish", 1, "frozen 1 100 100 0 100 finished", "orders 1 100 100 0 100 finished", "has left 1 object")
	there.wantSame(here, "frozen", 100)
	if here.client().ProduceSync(t.Context(), importedRecords("frozen", 0, 1)...).FirstErr() == nil {
		t.Error("the ACL does not hold for clients")
	}
}

// lockOut adds ACLs that deny everybody the cluster, the group billing and writing to the topic
// orders.
func (s *kafkaBroker) lockOut() {
	for _, acls := range []*kadm.ACLBuilder{
		kadm.NewACLs().Deny("User:*").Clusters().Groups("billing").Operations(kadm.OpAll),
		kadm.NewACLs().Deny("User:*").Topics("orders").Operations(kadm.OpWrite),
		kadm.NewACLs().Allow("User:app").Clusters().Operations(kadm.OpAlter),
	} {
		results, err := s.CreateACLs(s.t.Context(), acls.ResourcePatternType(kadm.ACLPatternLiteral))
		for _, r := range results {
			err = errors.Join(err, r.Err)
		}
		must(s.t, err)
	}
}

func TestImportFromKafkaCopiesNoACLThatNobodyCouldDelete(t *testing.T) {
	t.Parallel()
	fake, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.EnableSASL(), kfake.EnableACLs(), kfake.Superuser("SCRAM-SHA-512", "mover", sourcePassword))
	must(t, err)
	t.Cleanup(fake.Close)
	b := harness.Start(t, harness.Options{})
	there := newKafkaBroker(t, fake.ListenAddrs()[0], kgo.SASL(scram.Auth{User: "mover", Pass: sourcePassword}.AsSha512Mechanism()))
	here := newKafkaBroker(t, b.Kafka, kgo.SASL(scram.Auth{User: "guest", Pass: "guest"}.AsSha512Mechanism()))
	there.create("orders", 1)
	client.Produce(t, there.client(), importedRecords("orders", 0, 10)...)
	there.commit("billing", "orders", 7)
	there.lockOut()

	line := "kafka " + fake.ListenAddrs()[0] + " -source-user mover -source-password-file " + fileWith(t, sourcePassword)
	importSays(t, b, line+" -dry-run", 1, "left: the ACLs of the cluster", "ACLs to copy: 2")
	importSays(t, b, line+" -finish", 1, "has left 1 object", "ACLs copied: 2", "orders 1 10 10 10 10 finished", "offsets were copied: 1")
	deleted, err := here.DeleteACLs(t.Context(), kadm.NewACLs().Deny().DenyHosts().Groups().ResourcePatternType(kadm.ACLPatternAny).Operations(kadm.OpAny))
	must(t, errors.Join(err, deleted[0].Err))
	here.wantCommitted("billing", "orders", 7)
}

func TestATopicOutOfReachHoldsUpNoOtherImport(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	fake, err := kfake.NewCluster(kfake.NumBrokers(1))
	must(t, err)
	t.Cleanup(fake.Close)
	b := harness.Start(t, harness.Options{})
	there, here := newKafkaBroker(t, fake.ListenAddrs()[0]), newKafkaBroker(t, b.Kafka)
	for _, name := range []string{"offline", "orders"} {
		there.create(name, 1)
		client.Produce(t, there.client(), importedRecords(name, 0, 10)...)
	}
	topics, err := there.ListTopics(t.Context())
	must(t, err)
	var isBack atomic.Bool
	fake.ControlKey(kmsg.Fetch.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		fake.KeepControl()
		for _, asked := range req.(*kmsg.FetchRequest).Topics {
			if asked.TopicID == topics["offline"].ID && !isBack.Load() {
				res := req.ResponseKind().(*kmsg.FetchResponse)
				res.Topics = []kmsg.FetchResponseTopic{{TopicID: asked.TopicID, Partitions: []kmsg.FetchResponseTopicPartition{{ErrorCode: kerr.KafkaStorageError.Code}}}}
				return res, nil, true
			}
		}
		return nil, nil, false
	})

	line := "kafka " + fake.ListenAddrs()[0] + " -acls=false -patience 1s"
	importSays(t, b, line, 1, "left: topic 'offline'", "orders 1 10 10 10 10")
	client.Produce(t, there.client(), importedRecords("orders", 0, 5)...)
	follower := startImport(t, b, line+" -follow")
	there.wantSame(here, "orders", 15)
	isBack.Store(true)
	there.wantSame(here, "offline", 10)
	follower.cancel()
	<-follower.status
}

func TestDefinitionsLeaveOutWhatTheOtherSideDoesNotServe(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	says := func(line string, want int, words ...string) {
		t.Helper()
		startInProcess(t, b, line).ends(t, want, words...)
	}
	file := fileWith(t, `{"vhosts": [{"name": "v", "metadata": {"protected_from_deletion": true}}],
"policies": [{"vhost": "v", "name": "own", "pattern": "^x", "apply-to": "queues", "definition": {"ack-policy": "retain"}},
	{"vhost": "v", "name": "mixed", "pattern": "^y", "apply-to": "queues", "definition": {"ha-mode": "all", "max-length": 9007199254740993}}],
"queues": [{"vhost": "v", "name": "jobs", "durable": true, "arguments": {"x-delivery-limit": 3}}],
"exchanges": [{"vhost": "v", "name": "odd", "type": "x-recent-history", "durable": true},
	{"vhost": "v", "name": "rpc", "type": "x-local-random", "durable": true}, {"vhost": "v", "name": "dice", "type": "x-random", "durable": true}],
"bindings": [{"vhost": "v", "source": "odd", "destination": "jobs", "destination_type": "queue"},
	{"vhost": "v", "source": "dice", "destination": "jobs", "destination_type": "queue"},
	{"vhost": "v", "source": "rpc", "destination": "jobs", "destination_type": "queue"}]}`)
	importSays(t, b, file+" -dry-run", 1, "left: exchange 'odd' in vhost 'v'", "would leave 1 object")
	importSays(t, b, file, 1, "left: exchange 'odd' in vhost 'v'", "x-recent-history")

	exported := func(flags string, warnings, has, lacks []string) {
		t.Helper()
		name := fileWith(t, "")
		says("export "+name+flags, 0, warnings...)
		text, err := os.ReadFile(name)
		must(t, err)
		for _, word := range slices.Concat(has, lacks) {
			if strings.Contains(string(text), word) != slices.Contains(has, word) {
				t.Errorf("export%s is wrong about %s:\n%s", flags, word, text)
			}
		}
	}
	exported("", nil, []string{`"protected_from_deletion": true`, "ha-mode", `"source": "dice"`}, []string{`"odd"`})
	exported(" -rabbitmq", []string{`policy "own"`, `ha-mode of policy "mixed"`, `x-delivery-limit of queue "jobs"`, "-plugins rabbitmq_random_exchange"},
		[]string{`"source": "rpc"`, "9007199254740993", `"jobs"`}, []string{`"own"`, "ha-mode", "x-delivery-limit", "dice"})
	exported(" -rabbitmq -plugins rabbitmq_random_exchange", nil, []string{`"source": "dice"`}, nil)

	says("vhost add v -description changed", 0)
	says("vhost delete v", 1, "protected from deletion")
	says("vhost unprotect v", 0)
	says("vhost delete v", 0)
}

func TestImportFromKafkaLeavesAGroupThatItsUserMayNotRead(t *testing.T) {
	t.Parallel()
	fake, err := kfake.NewCluster(kfake.NumBrokers(1))
	must(t, err)
	t.Cleanup(fake.Close)
	b := harness.Start(t, harness.Options{Env: harness.AnonymousLocal()})
	there, here := newKafkaBroker(t, fake.ListenAddrs()[0]), newKafkaBroker(t, b.Kafka)
	there.create("orders", 1)
	client.Produce(t, there.client(), importedRecords("orders", 0, 10)...)
	there.commit("billing", "orders", 7)
	there.commit("secret", "orders", 7)
	api := rabbitSide{t, b.AMQP, b.HTTP}
	api.put("users/mover", `{"password":"`+sourcePassword+`","tags":"administrator"}`)
	api.put("permissions/%2F/mover", `{"configure":".*","write":".*","read":"^(orders|billing)$"}`)

	importSays(t, b, "kafka "+fake.ListenAddrs()[0]+" -acls=false -finish -user mover -password-file "+fileWith(t, sourcePassword), 1,
		`left: group "secret": read access`, "has left 1 object", "orders 1 10 10 10 10 finished")
	here.wantCommitted("billing", "orders", 7)
}
