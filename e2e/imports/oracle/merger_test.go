package oracle

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestTwoPolylogsMergeAndEachMovesInAsOne(t *testing.T) {
	t.Parallel()
	for _, s := range seed.Draw(2) {
		t.Run(fmt.Sprint(s), func(t *testing.T) {
			t.Parallel()
			sim.Only(t, s)
			old := harness.Start(t, harness.Options{Alone: true, Env: harness.AnonymousLocal()})
			merge(t, s, &rabbitSide{amqp: []string{old.AMQP}, http: old.HTTP}, old.Kafka, newTally(t))
		})
	}
}

func TestRealRabbitMQMovesInAsOneWithKafka(t *testing.T) {
	seed.Soak(t)
	old, all := launchWithLinks(t), newTally(t)
	kafka, err := harness.LaunchKafka(quickKafka...)
	must(t, err)
	t.Cleanup(func() { must(t, kafka.Close()) })
	for _, s := range seed.Draw(2) {
		t.Run(fmt.Sprint(s), func(t *testing.T) {
			t.Parallel()
			merge(t, s, old, kafka.Address, all)
		})
	}
}

// merger imports a RabbitMQ and a Kafka into one Polylog, which has its own topics, links and
// users. The expected result comes from a reference vhost at RabbitMQ. It gets every publish, and
// has a queue in place of each topic.
type merger struct {
	*deployment // runs the import from RabbitMQ; its name is that of the vhost
	old, here   *rabbitSide
	reference   *amqp.Channel
	kind, queue string // the type of the exchange events, and the worker's queue
	keys        []string
	topics      []string // that get the messages of events
	deleteLink  func()   // nil without a link
	sent        int

	kafka                             *kafkaSide
	kafkaImport                       *operator
	kafkaTopic, kafkaVhost, kafkaUser string

	wanted, seen outcome
}

func merge(t *testing.T, s uint64, old *rabbitSide, kafka string, all *tally) {
	seed.Tell(t, s)
	node := harness.Start(t, harness.Options{Env: harness.AnonymousLocal("POLYLOG_REMOTES=[" + old.amqp[0] + "]")})
	m := &merger{
		deployment: &deployment{operator: newOperator(t, node), r: rand.New(rand.NewPCG(s, 0)), name: fmt.Sprint("merge", s), node: node},
		old:        old, here: &rabbitSide{amqp: []string{node.AMQP}, http: node.HTTP}, kafka: &kafkaSide{t, kafka},
		kafkaImport: newOperator(t, node), wanted: outcome{}, seen: outcome{},
	}
	m.setUp()
	line := "import rabbitmq " + old.http + " -vhosts " + m.name
	steps := []func(){m.addTopics, m.addLink, m.startKafkaImport, func() { m.startRabbitImport(line) }}
	order := m.r.Perm(len(steps))
	t.Log("the order of topics (0), link (1), Kafka (2) and RabbitMQ (3):", order)
	for _, i := range order {
		steps[i]()
	}
	m.passGates()
	m.publish(old)
	m.finishKafkaImport()
	m.pass("-vhost " + m.name + " -exchange events")
	m.publish(m.here)
	if m.draws("publishes while no importer runs") {
		m.end(syscall.SIGTERM)
		m.publish(old)
		m.publish(m.here)
		m.follow(line + " -follow -both")
	}
	m.publish(old)
	m.endRabbitImport(line)
	if faults := all.judge(m.wanted, m.seen, func(fact, bool) excuse { return "" }); len(faults) > 0 {
		t.Error(strings.Join(faults, "\n"))
	}
}

func (m *merger) choose(what string, from ...string) string {
	drawn := pick(m.r, from...)
	m.t.Logf("%s: %s", what, drawn)
	return drawn
}

func (m *merger) put(side *rabbitSide, path string, body map[string]any) {
	m.t.Helper()
	_, err := side.api(http.MethodPut, path, body)
	must(m.t, err)
}

func (m *merger) permit(side *rabbitSide, vhost, user, password string) {
	m.put(side, "vhosts/"+vhost, map[string]any{})
	m.put(side, "users/"+user, map[string]any{"password": password, "tags": ""})
	m.put(side, "permissions/"+vhost+"/"+user, map[string]any{"configure": allNames, "write": allNames, "read": allNames})
}

func (m *merger) do(line string) {
	m.t.Helper()
	if output, status := m.run(line+" -vhost "+m.name, nil); status != 0 {
		m.t.Fatalf("%s: %s", line, output)
	}
}

// open logs in as the RabbitMQ user of the services.
func (m *merger) open(side *rabbitSide, vhost string) (ch *amqp.Channel, leave func()) {
	conn, err := amqp.Dial(fmt.Sprintf("amqp://%s:rabbit@%s/%s", m.name, side.amqp[0], vhost))
	must(m.t, err)
	leave = func() { conn.Close() } // it may be closed already
	m.t.Cleanup(leave)
	ch = client.OpenChannel(m.t, conn)
	must(m.t, ch.Confirm(false))
	return ch, leave
}

func (m *merger) setUp() {
	m.kind, m.queue = m.choose("the exchange", "topic", "topic", "direct", "fanout"), m.name+".jobs"
	m.keys = []string{m.name + ".paid", m.name + ".sent", "other"}
	arguments := amqp.Table{"x-queue-type": m.choose("the queue", "classic", "quorum")}
	for _, vhost := range []string{m.name, m.name + "-alone"} {
		m.permit(m.old, vhost, m.name, "rabbit")
		m.t.Cleanup(func() { m.old.api(http.MethodDelete, "vhosts/"+vhost, nil) }) // it only frees memory
		ch, leave := m.open(m.old, vhost)
		must(m.t, ch.ExchangeDeclare("events", m.kind, true, false, false, false, nil))
		client.Declare(m.t, ch, m.queue, arguments)
		for _, key := range m.keys[:2] {
			must(m.t, ch.QueueBind(m.queue, key, "events", false, nil))
		}
		leave()
	}
	m.reference, _ = m.open(m.old, m.name+"-alone")

	m.kafkaVhost, m.kafkaUser = m.name, m.choose("the Kafka user", m.name, m.name, "kafka")
	m.kafkaTopic = m.choose("the Kafka topic", m.queue, m.name+".bound", m.name+".log")
	m.permit(m.here, m.name, m.kafkaUser, "kafka")
	m.put(m.here, "exchanges/"+m.name+"/events", map[string]any{"type": m.kind, "durable": true})
	m.kafka.create(m.kafkaTopic, 1, nil)
	m.produce()
}

// expect adds the reference for a topic.
func (m *merger) expect(topic, key string) {
	if !slices.Contains(m.topics, topic) {
		m.topics = append(m.topics, topic)
	}
	client.Declare(m.t, m.reference, topic, nil)
	must(m.t, m.reference.QueueBind(topic, key, "events", false, nil))
}

func (m *merger) addTopics() {
	bound := m.name + ".bound"
	m.run("topic create "+bound+" -vhost "+m.name, nil) // the import from Kafka may have created it
	for range 2 {
		key := m.choose("a binding key", m.keys[0], m.keys[2], "#", "*.sent")
		m.do("topic bind " + bound + " events " + key)
		m.expect(bound, key)
	}
	switch {
	case !m.draws("a pairing"):
	case m.kind == "fanout":
		m.do("exchange pair events -topic-per exchange -partitions 3")
		m.expect("events", "")
	default:
		for _, key := range m.keys[:2] {
			m.do("topic create " + key + " -partitions 2")
			m.expect(key, key)
		}
		m.do("exchange pair events -topic-per key -match .*[.](paid|sent)")
	}
}

func (m *merger) addLink() {
	uri, from := "amqp://guest:guest@"+m.old.amqp[0]+"/"+m.name, "link add trial -from exchange:events/"+m.keys[0]
	m.deleteLink = func() { m.do("link delete trial") }
	switch m.choose("the link", "to a topic", "inbound", "outbound", "federation") {
	case "to a topic":
		m.do("topic create trial")
		m.do(from + " -to topic:trial -buffer 1MiB -from-uri " + uri)
		m.expect("trial", m.keys[0])
	case "inbound":
		m.do(from + " -to exchange:events -from-uri " + uri)
	case "outbound":
		m.do(from + " -to exchange:events -to-uri " + uri)
	case "federation":
		m.put(m.here, "parameters/federation-upstream/"+m.name+"/trial", map[string]any{"value": map[string]any{"uri": uri}})
		m.do("policy set trial ^events$ federation-upstream=trial -apply-to exchanges")
		m.deleteLink = func() { m.do("policy clear trial -force") } // because it stops the link
	}
	must(m.t, slowly(pollPause, patience, "the link", func() error {
		links, err := m.here.api(http.MethodGet, "polylog/links", nil)
		if !strings.Contains(links, "running") && !strings.Contains(links, "is being migrated") {
			return errors.Join(err, errors.New(links))
		}
		return nil
	}))
}

// startRabbitImport does what the dry run asks for, and nothing else.
func (m *merger) startRabbitImport(line string) {
	output, _ := m.run(line+" -both -dry-run", nil)
	if strings.Contains(output, "another user: '"+m.kafkaUser+"'") {
		m.kafkaUser = "kafka"
		m.permit(m.here, m.name, m.kafkaUser, "kafka")
	}
	if strings.Contains(output, "connects it with the source") {
		m.removeLink()
	}
	m.follow(line + " -follow -both")
	m.await("the join", func() error { return client.ExpectText(m.said(), "both sides are joined") })
}

// removeLink also waits until the link has removed its queue from the source.
func (m *merger) removeLink() {
	if m.deleteLink == nil {
		return
	}
	m.deleteLink()
	m.deleteLink = nil
	must(m.t, slowly(pollPause, patience, "the link's end", func() error { return m.checkSourceLacks("shovel.", "federation:") }))
}

func (m *merger) checkSourceLacks(prefixes ...string) error {
	queues, err := m.old.api(http.MethodGet, "queues/"+m.name+"?disable_stats=true&columns=name", nil)
	if slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.Contains(queues, prefix) }) {
		return errors.New("the source has " + queues)
	}
	return err
}

func (m *merger) kafkaLine() string {
	return fmt.Sprintf("import kafka %s -acls=false -topics %s -vhost %s", m.kafka.address, m.kafkaTopic, m.kafkaVhost)
}

func (m *merger) startKafkaImport() { m.kafkaImport.follow(m.kafkaLine() + " -follow -back") }

// passGates gives Kafka its own vhost if either importer reports that a name is taken.
func (m *merger) passGates() {
	separate := func() {
		m.kafkaImport.kill()
		m.kafkaVhost = m.name + "-kafka"
		m.permit(m.here, m.kafkaVhost, m.kafkaUser, "kafka")
		m.startKafkaImport()
	}
	m.on("its name belongs to a stream, a topic", func() {
		separate()
		_, err := m.here.api(http.MethodDelete, "polylog/topics/"+m.name+"/"+m.kafkaTopic, nil)
		must(m.t, err)
	})
	selectors := "-vhost " + m.name + " -queue " + m.queue
	for _, topic := range m.topics {
		if topic != "trial" {
			selectors += " -topic " + topic
		}
	}
	m.pass(selectors)
	if output, _ := m.run(m.kafkaLine()+" -dry-run", nil); strings.Contains(output, "is a queue here") {
		separate()
	}
}

// produce writes a record at Kafka.
func (m *merger) produce() {
	m.sent++
	r := kgo.KeyStringRecord("kafka", fmt.Sprint(m.sent))
	if refusal := strings.Join(m.kafka.produce(m.kafkaTopic, false, []*kgo.Record{r}), ""); refusal != "" {
		m.t.Fatal(refusal)
	}
	m.wanted[messageFact("topic "+m.kafkaTopic, "kafka", r.Value)]++
}

func (m *merger) finishKafkaImport() {
	m.produce()
	m.pass("-vhost " + m.kafkaVhost + " -topic " + m.kafkaTopic)
	if output, status := m.run(m.kafkaLine()+" -finish", nil); status != 0 {
		m.t.Fatal(output)
	}
}

func (m *merger) publish(side *rabbitSide) {
	ch, leave := m.open(side, m.name)
	defer leave()
	for range 6 {
		m.sent++
		key, message := pick(m.r, m.keys...), amqp.Publishing{DeliveryMode: amqp.Persistent, Body: fmt.Append(nil, m.sent)}
		for _, ch := range []*amqp.Channel{ch, m.reference} {
			if confirm, err := ch.PublishWithDeferredConfirm("events", key, false, false, message); err != nil || !confirm.Wait() {
				m.t.Fatal("a message is not confirmed:", err)
			}
		}
	}
}

// endRabbitImport finishes or abandons the migration, and collects both outcomes.
func (m *merger) endRabbitImport(line string) {
	readReference := func() {
		m.readQueue(m.wanted, m.reference, "queue", m.queue)
		for _, topic := range m.topics {
			m.readQueue(m.wanted, m.reference, "topic", topic)
		}
	}
	readReference()
	must(m.t, slowly(time.Second, patience, "the topics", func() error {
		m.readTopics()
		for f := range m.wanted {
			if strings.HasPrefix(f.service, "topic") && m.seen[f] == 0 {
				return errors.New(f.service + " lacks " + f.what)
			}
		}
		return nil
	}))
	m.removeLink()
	if slices.Contains(m.topics, "trial") {
		must(m.t, m.reference.QueueUnbind("trial", m.keys[0], "events", nil))
	}
	m.pass("-vhost " + m.name + " -queue " + m.queue)
	m.end(syscall.SIGTERM)
	m.publish(m.old)
	readReference()
	home, flags := m.here, " -finish -definitions=false"
	if !m.draws("a finished migration") {
		home, flags = m.old, " -finish -there .*"
	}
	if output, status := m.run(line+flags, nil); status != 0 {
		m.t.Fatal(output)
	}
	must(m.t, m.checkSourceLacks("polylog.to."))
	m.readTopics()
	ch, _ := m.open(home, m.name)
	m.readQueue(m.seen, ch, "queue", m.queue)
}

func messageFact(reader, key string, body []byte) fact {
	return fact{reader, fmt.Sprintf("message %s with the key %s", body, key)}
}

func (m *merger) readQueue(into outcome, ch *amqp.Channel, kind, name string) {
	for {
		d, has, err := ch.Get(name, true)
		if must(m.t, err); !has {
			return
		}
		if name == "trial" { // a link addresses its topic by name
			d.RoutingKey = ""
		}
		into[messageFact(kind+" "+name, d.RoutingKey, d.Body)]++
	}
}

// readTopics replaces m.seen with all that Polylog's Kafka user can read.
func (m *merger) readTopics() {
	clear(m.seen)
	m.readRecords(m.name, m.topics...)
	if !slices.Contains(m.topics, m.kafkaTopic) {
		m.readRecords(m.kafkaVhost, m.kafkaTopic)
	}
}

func (m *merger) readRecords(vhost string, topics ...string) {
	ctx, cancel := context.WithTimeout(m.t.Context(), patience)
	defer cancel()
	login := kgo.SASL(plain.Auth{User: vhost + ":" + m.kafkaUser, Pass: "kafka"}.AsMechanism())
	c := (&kafkaSide{m.t, m.node.Kafka}).client(login, kgo.ConsumeTopics(topics...))
	defer c.Close()
	ends, err := kadm.NewClient(c).ListEndOffsets(ctx, topics...)
	must(m.t, errors.Join(err, ends.Error()))
	var left int64
	ends.Each(func(o kadm.ListedOffset) { left += o.Offset })
	for left > 0 {
		fetches := c.PollFetches(ctx)
		must(m.t, fetches.Err())
		for _, r := range fetches.Records() {
			m.seen[messageFact("topic "+r.Topic, string(r.Key), r.Value)]++
			left--
		}
	}
}
