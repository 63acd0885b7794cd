package imports_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// inShop runs a command at Polylog in the vhost that is migrated.
func (j joinedSides) inShop(line string, want int, words ...string) {
	j.t.Helper()
	startInProcess(j.t, j.b, line+" -vhost shop").ends(j.t, want, words...)
}

func (j joinedSides) awaitLink(name, text string) {
	j.t.Helper()
	awaitTrue(j.t, "the link "+name+" with "+text, func() bool {
		var links []struct{ Name, State, Reason string }
		must(j.t, j.here.get("polylog/links/shop", &links))
		for _, l := range links {
			if l.Name == name {
				return strings.Contains(l.State+l.Reason, text)
			}
		}
		return false
	})
}

func TestPolylogsLinksCannotLoopAMigrationsMessages(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	source, stranger := harness.Start(t, harness.Options{Alone: true}), harness.Start(t, harness.Options{Alone: true})
	b := harness.Start(t, harness.Options{Env: []string{"POLYLOG_REMOTES=[" + source.AMQP + "," + stranger.AMQP + "]"}})
	j := joinedSides{t, source, b, rabbitSide{t, source.AMQP, source.HTTP}, rabbitSide{t, b.AMQP, b.HTTP}}
	publisher := j.there.furnish(map[string]amqp.Table{"billing": nil})
	j.here.furnish(nil)
	rabbitSide{t, stranger.AMQP, stranger.HTTP}.furnish(nil)
	uri := "amqp://guest:guest@" + source.AMQP + "/shop"
	const exchanges = " -from exchange:events -to exchange:events"

	j.inShop("topic create seen", 0)
	j.inShop("link add tap -from exchange:events -to topic:seen -buffer 1MiB -from-uri "+uri, 0)
	j.inShop("link add trial -from-uri "+uri+exchanges, 0)
	j.awaitLink("tap", "running")
	j.awaitLink("trial", "running")
	for _, mode := range []string{"-dry-run", "-follow"} {
		j.importSays("-both "+mode, 1, "link 'trial' in vhost 'shop' connects it with the source")
	}
	j.inShop("link delete trial", 0)
	stop := j.join("")

	j.inShop("link add in -from-uri "+uri+exchanges, 0)
	j.inShop("link add out -to-uri "+uri+exchanges, 0)
	j.inShop("link add same -from queue:billing -to queue:billing -from-uri "+uri, 0)
	j.inShop("link add bound -from exchange:events -to queue:billing -from-uri "+uri, 0)
	j.inShop("link add other -from-uri amqp://guest:guest@"+stranger.AMQP+"/shop"+exchanges, 0)
	j.here.put("parameters/federation-upstream/shop/up", `{"value":{"uri":"`+uri+`"}}`)
	j.inShop("policy set up ^events$ federation-upstream=up -apply-to exchanges", 0)
	for _, name := range []string{"in", "out", "same", "bound", "up"} {
		j.awaitLink(name, "is being migrated")
	}
	j.awaitLink("other", "running")
	stop()
	defer j.join("")() // waiting links must not keep the importer from restarting

	must(t, publishNumbered(publisher, "billing", 0, 1))
	local := j.here.channel()
	must(t, local.Publish("events", "billing.new", false, false, amqp.Publishing{}))
	j.mayMove("-queue billing -wait 1m", 0)
	if there, here, seen := client.Ready(t, publisher, "billing"), client.Ready(t, local, "billing"), client.Ready(t, local, "seen"); there+here != 2 || seen != 2 {
		t.Errorf("of 2 messages, the queue has %d at the source and %d here, and the topic has %d", there, here, seen)
	}
}

// newLinkedSides lets Polylog dial the source, whose MQTT listener also has another name.
func newLinkedSides(t *testing.T) (j joinedSides, alias string) {
	t.Parallel()
	sim.Only(t, 1)
	source := harness.Start(t, harness.Options{Alone: true})
	alias = strings.Replace(source.MQTT, "127.0.0.1", "localhost", 1)
	b := harness.Start(t, harness.Options{Env: []string{"POLYLOG_REMOTES=[" + source.AMQP + "," + source.MQTT + "," + alias + "]"}})
	j = joinedSides{t, source, b, rabbitSide{t, source.AMQP, source.HTTP}, rabbitSide{t, b.AMQP, b.HTTP}}
	j.there.furnish(map[string]amqp.Table{"billing": nil, "mail": nil})
	j.here.furnish(nil)
	return j, alias
}

func TestAnMQTTBridgeCannotDuplicateAMigrationsMessages(t *testing.T) {
	j, alias := newLinkedSides(t)
	add := func(name, vhost, address string) {
		j.inShop("link add "+name+" -from mqtt://"+vhost+"guest:guest@"+address+"/s/# -to mqtt:s/#", 0)
	}
	add("early", "shop%3A", alias)
	j.awaitLink("early", "running")
	j.importSays("-both -dry-run", 1, "link 'early' in vhost 'shop' connects it with the source")
	ch := j.there.channel()
	must(t, ch.QueueBind("billing", "s.#", "amq.topic", false, nil))
	for _, mode := range []string{"", "-both"} {
		j.importSays(mode+" -dry-run", 1, "link 'early' in vhost 'shop' connects it with the source")
	}
	j.inShop("link delete early", 0)

	j.join("")()
	add("direct", "shop%3A", j.source.MQTT)
	j.awaitLink("direct", "is being migrated")
	add("elsewhere", "", j.source.MQTT)
	add("aliased", "shop%3A", alias)
	j.awaitLink("aliased", "running")
	defer j.join("")()
	j.mayMove("-queue billing -wait 1m", 0)
	must(t, ch.Publish("amq.topic", "s.1", false, false, amqp.Publishing{}))
	j.awaitLink("aliased", "is being migrated")
	j.awaitLink("elsewhere", "running")
	client.ExpectEmpty(t, j.here.channel(), "billing")
}

func TestAnMQTTBridgeCannotReturnTheRelayedMessages(t *testing.T) {
	j, _ := newLinkedSides(t)
	defer j.join("")()
	j.mayMove("-queue billing -wait 1m", 0)
	j.inShop("link add back -from mqtt:s/# -to mqtt://shop%3Aguest:guest@"+j.source.MQTT+"/s/#", 0)
	j.awaitLink("back", "is being migrated")
}

func TestAOneWayImportStopsForALinkThatReturnsItsMessages(t *testing.T) {
	j, _ := newLinkedSides(t)
	const refusal = "link 'back' in vhost 'shop' connects it with the source"
	run := j.there.follow(j.b, "")
	run.soonSays(t, "definitions imported")
	j.inShop("link add back -from queue:billing -to queue:billing -to-uri amqp://guest:guest@"+j.source.AMQP+"/shop", 0)
	run.ends(t, 1, refusal)
	for _, mode := range []string{"-dry-run", "-follow", "-finish"} {
		j.importSays(mode, 1, refusal)
	}
	j.importSays("-queues mail", 0)
}

func TestADeletedLinksQueueIsRemovedFromBothBrokers(t *testing.T) {
	j, _ := newLinkedSides(t)
	uri := "amqp://guest:guest@" + j.source.AMQP + "/shop"
	awaitNoQueue := func(link string) {
		for _, side := range []rabbitSide{j.there, j.here} {
			awaitTrue(t, "the end of the queue of "+link, func() bool {
				var queues []struct{ Name string }
				must(t, side.get("queues/shop", &queues))
				return !strings.Contains(fmt.Sprint(queues), "shovel."+link)
			})
		}
	}
	for _, name := range []string{"bound", "kept"} {
		j.inShop("topic create "+name, 0)
		j.inShop("link add "+name+" -from exchange:events -to topic:"+name+" -from-uri "+uri, 0)
	}
	stop := j.join("")
	j.inShop("link add out -from exchange:events -to exchange:events -to-uri "+uri, 0)
	j.inShop("topic bind bound events #", 0, "if the link 'bound' reads from the migration's source, it stops")
	for _, side := range []rabbitSide{j.there, j.here} {
		j.mayMove("-queue billing -wait 1m", 0)
		must(t, publishNumbered(side.channel(), "billing", 0, 3))
	}
	j.inShop("link delete bound", 0)
	awaitNoQueue("bound")
	stop()
	j.inShop("link delete out", 0)
	stop = j.join("")
	awaitNoQueue("out")
	stop()
	j.importSays("-finish -definitions=false", 1, "replace it with `polylog topic bind`")
	j.inShop("link delete kept", 0)
	awaitNoQueue("kept")
}

func TestABlockedLinkDoesNotReplayTheMigrationAfterItsEnd(t *testing.T) {
	j, _ := newLinkedSides(t)
	j.inShop("topic create seen", 0)
	j.inShop("link add trial -from exchange:events -to topic:seen -from-uri amqp://guest:guest@"+j.source.AMQP+"/shop", 0)
	stop := j.join("")
	j.inShop("topic bind seen events #", 0)
	j.mayMove("-topic seen -wait 1m", 0)
	must(t, publishNumbered(j.there.channel(), "billing", 0, 3))
	stop()
	j.importSays("-finish -there .*", 0, "paused the link 'trial'", "these topics get NOTHING")
	time.Sleep(time.Minute) // simulated
	client.AwaitReady(t, j.here.channel(), "seen", 3)
}

func TestALinkThatOutlastsAMigrationResumesOnlyByForce(t *testing.T) {
	const warning = "the link 'paused' in vhost 'shop' is paused or not connected"
	for name, end := range map[string]func(joinedSides){
		"abandoned": func(j joinedSides) { j.importSays("-finish -there .*", 0, warning) },
		"forgotten": func(j joinedSides) { j.inShop("import forget", 0) },
	} {
		t.Run(name, func(t *testing.T) {
			j, _ := newLinkedSides(t)
			from := " -from exchange:events -from-uri amqp://guest:guest@" + j.source.AMQP + "/shop"
			j.inShop("topic create seen", 0)
			for _, link := range [][2]string{{"paused", "exchange:events"}, {"harmless", "topic:seen"}} {
				j.inShop("link add "+link[0]+" -to "+link[1]+from, 0)
				j.awaitLink(link[0], "running")
				j.inShop("link pause "+link[0], 0)
			}
			stop := j.join("")
			j.inShop("link add blocked -to exchange:events"+from, 0)
			j.awaitLink("blocked", "is being migrated")
			must(t, publishNumbered(j.there.channel(), "billing", 0, 3))
			stop()
			time.Sleep(time.Second) // simulated; the importer's lock is released
			end(j)
			must(t, j.b.Kill())
			must(t, j.b.Start())
			j.inShop("link resume harmless", 0)
			for _, link := range []string{"paused", "blocked"} {
				j.awaitLink(link, "stopped during a migration")
				j.inShop("link pause "+link, 0)
				j.inShop("link resume "+link, 1, "its backlog repeats messages")
			}
			client.ExpectEmpty(t, j.here.channel(), "billing")
			j.inShop("link resume paused -force", 0)
			client.AwaitReady(t, j.here.channel(), "billing", 3)
			j.inShop("link resume paused", 0)
		})
	}
}

func TestACutoverToTopicsWaitsForTheEndOfAMigration(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	queues := map[string]amqp.Table{"billing": nil}
	j := newJoinedSides(t, queues)
	j.here.furnish(queues)
	j.inShop("topic create paid", 0)
	j.inShop("topic bind paid events billing.#", 0)
	const cutOver = "move billing -to-group billing -topics paid"
	j.inShop(cutOver, 0)
	j.importSays("-both -dry-run", 0, "gets the source's messages twice")
	stop := j.join("")
	j.statusShows("queue billing must wait: a queue that is cut over")
	stop()
	j.inShop(cutOver, 0)
	j.inShop("topic create sent", 0)
	j.inShop(cutOver+",sent", 1, "during the migration")
	j.inShop("move billing -from-group billing", 0)
	j.inShop(cutOver+" -dry-run", 1, "during the migration of vhost 'shop'")
	j.inShop(cutOver, 1, "during the migration of vhost 'shop'")
	j.finish()
	j.inShop(cutOver, 0)
}
