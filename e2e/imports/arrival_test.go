package imports_test

import (
	"errors"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestAPublishersGateCoversAllThatItsExchangeFeeds(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"billing": nil, "mail": nil, "audit": {"x-queue-type": "stream"}})
	ch := j.there.channel()
	for _, name := range []string{"front", "fallback", "plain"} {
		must(t, ch.ExchangeDeclare(name, "fanout", true, false, false, false, nil))
	}
	must(t, ch.ExchangeBind("events", "", "front", false, nil))
	must(t, ch.QueueBind("billing", "", "plain", false, nil))
	must(t, ch.QueueBind("mail", "", "amq.fanout", false, nil))
	j.there.put("policies/shop/ae", `{"pattern":"^fallback$","apply-to":"exchanges","definition":{"alternate-exchange":"front"}}`)
	stop := j.join("-except-queues mail")
	j.mayMove("-vhost shop -exchange plain -wait 1m", 0)
	for _, name := range []string{"events", "front", "fallback"} {
		j.mayMove("-vhost shop -exchange "+name, 1, "exchange "+name+" must wait: it routes to stream 'audit'")
	}
	j.mayMove("-vhost shop -exchange events -to source", 0)
	j.mayMove("-vhost shop -exchange amq.fanout", 1, "it routes to queue 'mail'")
	j.mayMove("-vhost shop -exchange plan", 1, "no import reports the exchange plan")
	j.mayMove("-exchange plain", 1, "-exchange needs -vhost")
	stop()
	j.mayMove("-vhost shop -exchange plain", 1, "exchange plain must wait: the brokers are not joined")
}

func TestAnAckPolicyPassesTheGateAndARollbackWarnsOfIt(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"billing": nil})
	defer j.join("")()
	j.inShop(`policy set keep .* {"ack-policy":"retain","retention-ms":3600000} -apply-to queues`, 0)
	j.inShop("policy set -operator cap .* max-retention-ms=7200000", 0)
	must(t, publishNumbered(j.here.channel(), "billing", 0, 1))
	j.mayMove("-queue billing -wait 1m", 0)
	j.mayMove("-queue billing -to source", 0, "Kafka consumers read any backlog twice")
	j.importSays("-finish -there .* -dry-run", 0, "read the returned backlog twice")
	j.inShop(`policy set keep .* {"ack-policy":"retain","max-length":5} -apply-to queues`, 0)
	j.mayMove("-queue billing", 1, "fix the policy 'keep'")
}

func TestTheStatusNamesWhatAWorkerAtTheSourceEndangers(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, nil)
	ch := j.there.channel()
	_, err := ch.QueueDeclare("single", true, true, false, false, amqp.Table{"x-single-active-consumer": true})
	must(t, errors.Join(err, ch.QueueBind("single", "single.*", "events", false, nil), ch.Qos(1, 0, false)))
	jobs, err := ch.Consume("single", "", false, false, false, false, nil)
	must(t, errors.Join(err, publishNumbered(j.there.channel(), "single", 0, 3)))
	defer j.join("")()
	j.statusShows("queue single must wait: 2 messages are at the source")
	for range 3 {
		must(t, client.Next(t, jobs).Ack(false))
	}
	j.mayMove("-queue single -wait 1m", 0)
}

func TestTheDryRunNamesThePresentClientsThatItAffects(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"billing": nil})
	j.importSays("-both -dry-run", 0, "ends anonymous access", "set kafka.anonymous")
	j.here.put("vhosts/shop", "{}")
	j.here.put("users/mover", `{"password":"for-kafka","tags":""}`)
	j.here.put("permissions/shop/mover", `{"configure":"","write":"^payments$","read":""}`)
	for _, mode := range []string{"", "-both"} {
		j.importSays(mode+" -dry-run", 0, "another user: 'mover'", "need at the source: 'mover' in vhost 'shop'")
	}
	run := j.there.follow(j.b, "-both")
	run.soonSays(t, "both sides are joined")
	j.here.put("users/app", `{"password":"for-kafka","tags":""}`)
	j.there.put("users/app", `{"password":"for-amqp","tags":""}`)
	run.soonSays(t, "new user 'app' REPLACES")
	run.cancel()
	run.ends(t, 0)
}

func TestTheGateWaitsForClientsThatCouldNotLogIn(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"billing": nil})
	j.here.furnish(nil)
	j.here.put("users/mover", `{"password":"other","tags":"administrator"}`)
	stop := j.join("-user mover -password-file " + fileWith(t, "other"))
	j.statusShows("clients of the user 'mover', who could not log in at Polylog: that user runs the importer")
	j.mayMove("-queue billing", 1)
	j.mayMove("-queue billing -to source", 0)
	stop()
	defer j.join("")()
	j.mayMove("-queue billing -wait 1m", 0)
	j.here.channel()
	j.here.remove("permissions/shop/mover")
	j.mayMove("-queue billing", 1, "add the user and its permissions")
}

func TestTheGateWaitsForAGroupThatCommitsWithoutMembers(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	m := newGatedMove(t, "orders")
	m.there.write(10)
	g := m.newGroup("job")
	defer m.join("")()
	for offset := range int64(4) {
		g.commit(m.there, offset)
		time.Sleep(8 * time.Second) // simulated
	}
	m.gate("-group "+g.name, 1, "its offsets at the source keep advancing")
	m.gate("-group "+g.name+" -wait 1m", 0)
}

func TestANewImporterWatchesAGroupBeforeItPassesTheGate(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	m := newGatedMove(t, "orders")
	m.there.write(10)
	g := m.newGroup("job")
	g.commit(m.there, 0)
	defer m.join("")()
	for offset := range int64(4) {
		m.gate("-group "+g.name+" -wait 5s", 1, "must wait")
		g.commit(m.there, offset+1)
	}
	m.gate("-group "+g.name+" -wait 1m", 0)
}

func TestTheGateWaitsUntilKafkaClientsCanReachTheVhost(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	m := newGatedMove(t, "orders")
	here := rabbitSide{t, m.node.AMQP, m.node.HTTP}
	here.furnish(nil)
	m.run("-vhost shop -dry-run").ends(t, 0, "set kafka.vhosts")
	defer m.join("-vhost shop")()
	m.gate("-topic orders -wait 20s", 1, "no Kafka listener defaults to vhost 'shop'")
	here.put("users/app", `{"password":"secret","tags":""}`)
	here.put("permissions/shop/app", allPermissions)
	m.gate("-topic orders -wait 1m", 0)
	m.run("-vhost shop -dry-run").ends(t, 0, "the source admits anonymous clients")
	m.run("-vhost shop").ends(t, 0, "the source admits anonymous clients")
}
