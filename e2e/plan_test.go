package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/gateway/cli"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/eventtopic"
)

type vhostPlan struct {
	Setup, Finish [][]string
	Queues        []struct {
		Name, Group, Stays      string
		Done                    bool
		Topics, Loses           []string
		Share, Switch, Rollback [][]string
	}
	Producers []struct{ Exchange, Key, Topic string }
}

func runWithInput(t *testing.T, input string, args ...string) (string, int) {
	var out bytes.Buffer
	status := cli.Run(t.Context(), cli.Env{Stdin: strings.NewReader(input), Stdout: &out, Stderr: &out}, args)
	return out.String(), status
}

func askForPlan(t *testing.T, input string, args ...string) vhostPlan {
	t.Helper()
	var all struct{ Vhosts []vhostPlan }
	out, _ := runWithInput(t, input, append([]string{"plan", "-json"}, args...)...)
	if json.Unmarshal([]byte(out), &all) != nil || len(all.Vhosts) != 1 {
		t.Fatalf("the plan is %s", out)
	}
	return all.Vhosts[0]
}

var plannedTypes = map[string]string{
	"events": "topic", "more": "topic", "jobs": "direct", "news": "fanout", "docs": "headers", "shards": "x-consistent-hash", "rest": "fanout",
}

var plannedKeys = []string{"a.x", "a.y", "b.x", "c.z", "q0", "stray"}

// randomDefinitions has a queue that is named like a key, and keys that several exchanges use. Each
// queue and exchange has a user who may use only that name. A shovel forwards outbox to partner.
func randomDefinitions(t *testing.T) string {
	rng, names := seed.Rand(t), slices.Sorted(maps.Keys(plannedTypes))
	oneOf := func(all ...string) string { return all[rng.IntN(len(all))] }
	type entry = map[string]any
	file := map[string][]entry{}
	bind := func(source, kind, to string) {
		b := entry{"source": source, "destination_type": kind, "destination": to, "routing_key": oneOf(plannedKeys[:5]...)}
		switch plannedTypes[source] {
		case "topic":
			b["routing_key"] = oneOf("a.x", "a.y", "q0", "b.*", "c.#", oneOf("#", "*.x", "b.x"))
		case "headers":
			b["arguments"] = entry{"kind": b["routing_key"]}
		case "x-consistent-hash":
			b["routing_key"] = "1"
		}
		file["bindings"] = append(file["bindings"], b)
	}
	addUser := func(name, write, read string) {
		file["users"] = append(file["users"], entry{"name": name, "password": "sesame", "tags": ""})
		file["permissions"] = append(file["permissions"], entry{"user": name, "configure": "", "write": write, "read": read})
	}
	for _, name := range names {
		file["exchanges"] = append(file["exchanges"], entry{"name": name, "type": plannedTypes[name]})
		addUser(name, "^"+name+"$", "")
	}
	file["policies"] = []entry{{"name": "p", "pattern": oneOf("more", "jobs", "docs"), "definition": entry{"alternate-exchange": "rest"}}}
	bind(oneOf("events", "jobs", "news"), "exchange", oneOf("more", "docs", "shards"))
	for i, source := range append([]string{"jobs", "events", "events", "shards"}, names...) {
		name := fmt.Sprint("q", i)
		file["queues"] = append(file["queues"], entry{"name": name, "arguments": entry{"x-single-active-consumer": rng.IntN(4) == 0}})
		addUser(name, "", "^"+name+"$")
		bind(source, "queue", name)
		if rng.IntN(3) == 0 {
			bind(oneOf(names...), "queue", name)
		}
	}
	file["queues"] = append(file["queues"], entry{"name": "outbox"}, entry{"name": "partner"})
	addUser("partner", "", "^partner$")
	bind(oneOf("events", "jobs", "news"), "queue", "outbox")
	file["parameters"] = []entry{{
		"component": "shovel", "name": "s", "value": entry{"src-uri": "amqp://", "src-queue": "outbox", "dest-uri": "amqp://", "dest-queue": "partner"},
	}}
	file["topic_permissions"] = []entry{{"user": oneOf("q1", "q2"), "exchange": "events", "write": "", "read": oneOf(`^a\.`, `^[bc]\.`)}}
	for _, entries := range file {
		for _, e := range entries {
			e["vhost"] = "/"
		}
	}
	text, err := json.Marshal(file)
	must(t, err)
	return string(text)
}

// planFollower publishes every key to every exchange while it runs a plan's commands.
type planFollower struct {
	t         *testing.T
	nodes     []*harness.Broker
	plan      vhostPlan
	publisher client.Confirmer
	clients   map[string]*kgo.Client // by user
	routes    map[[2]string][]string // the queues of an exchange and key, before the plan
	round     int

	mu   sync.Mutex
	owed map[string]int // by queue and body
}

func (f *planFollower) count(queue, body string, n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	key := queue + ": " + body
	if f.owed[key] += n; f.owed[key] == 0 {
		delete(f.owed, key)
	}
}

func (f *planFollower) queuesOf(x, key string) []string {
	queues, known := f.routes[[2]string{x, key}]
	if !known {
		var route struct{ Queues []string }
		query := url.Values{"routing_key": {key}, "headers": {fmt.Sprintf(`{"kind":%q}`, key)}}
		must(f.t, json.Unmarshal([]byte(admin.CallAPI(f.t, f.nodes[0].HTTP, "GET polylog/exchanges/%2F/"+x+"/route?"+query.Encode(), ``)), &route))
		if i := slices.Index(route.Queues, "outbox"); i >= 0 {
			route.Queues[i] = "partner"
		}
		queues, f.routes[[2]string{x, key}] = route.Queues, route.Queues
	}
	return queues
}

func (f *planFollower) publish(x, key, body string) {
	f.publisher.Sends(x, key, amqp.Publishing{Body: []byte(body), Headers: amqp.Table{"kind": key}, DeliveryMode: amqp.Persistent}, true)
}

func (f *planFollower) kafkaOf(user string) *kgo.Client {
	if f.clients[user] == nil {
		f.clients[user] = client.ClusterKafka(f.t, f.nodes[0], namingVersions(), kgo.SASL(plain.Auth{User: user, Pass: "sesame"}.AsMechanism()))
	}
	return f.clients[user]
}

func (f *planFollower) produce(x, key, body string) {
	for _, to := range f.plan.Producers {
		if to.Exchange == x && (to.Key == "" || eventtopic.Overlap(to.Key, key)) {
			headers := []kgo.RecordHeader{{Key: "kind", Value: []byte(key)}}
			client.Produce(f.t, f.kafkaOf(x), &kgo.Record{Topic: to.Topic, Key: []byte(key), Value: []byte(body), Headers: headers})
			return
		}
	}
}

func (f *planFollower) run(commands [][]string, senders ...func(x, key, body string)) {
	var operator sync.WaitGroup
	defer operator.Wait()
	operator.Go(func() {
		for i, words := range commands {
			if out, status := runWithInput(f.t, "", slices.Concat(words, []string{"-http", f.nodes[i%len(f.nodes)].HTTP})...); status != 0 || strings.Contains(out, "warning") && words[1] != "unpair" && words[0] != "move" {
				f.t.Errorf("%q: %s", words, out)
			}
		}
	})
	f.round++
	for _, key := range plannedKeys {
		for _, x := range slices.Sorted(maps.Keys(plannedTypes)) {
			for i, send := range senders {
				body := fmt.Sprintf("%s %s %d.%d", x, key, f.round, i)
				for _, queue := range f.queuesOf(x, key) {
					f.count(queue, body, 1)
				}
				send(x, key, body)
			}
		}
	}
}

func (f *planFollower) startWorker(queue string) {
	conn, err := amqp.DialConfig("amqp://"+queue+":sesame@"+f.nodes[0].AMQP, amqp.Config{Dial: amqp.DefaultDial(patience)})
	must(f.t, err)
	f.t.Cleanup(func() { conn.Close() })
	deliveries, err := client.OpenChannel(f.t, conn).Consume(queue, "", false, false, false, false, nil)
	must(f.t, err)
	go func() {
		for d := range deliveries {
			f.count(queue, string(d.Body), -1)
			_ = d.Ack(false) // after a failure, the message would be counted twice
		}
	}()
}

// readGroups counts the records after each group's offsets, which it reads as the service's user.
func (f *planFollower) readGroups() {
	admin.AwaitAPI(f.t, f.nodes[0], "queues/%2F/outbox", `"messages":0`)
	must(f.t, f.nodes[0].Settle())
	for _, q := range f.plan.Queues {
		offsets, err := kadm.NewClient(f.kafkaOf(q.Name)).FetchOffsets(f.t.Context(), q.Group)
		must(f.t, err)
		ends, err := kadm.NewClient(f.kafkaOf(q.Name)).ListEndOffsets(f.t.Context(), q.Topics...)
		must(f.t, err)
		for _, name := range q.Topics {
			at := map[int32]int64{0: offsets[name][0].At}
			client.Await(f.t, q.Name+" to read "+name, func() error {
				for at[0] < ends[name][0].Offset {
					records, err := client.FetchOn(f.t.Context(), f.kafkaOf(q.Name), name, at)
					for _, r := range records {
						f.count(q.Name, string(r.Value), -1)
					}
					if err != nil {
						return err
					}
				}
				return nil
			})
		}
	}
}

// services drops the queue of the shovel, which must stay.
func (f *planFollower) services(p vhostPlan) vhostPlan {
	if outbox := p.Queues[0]; outbox.Stays != "link" {
		f.t.Fatalf("the shovel's queue is planned as %+v", outbox)
	}
	p.Queues = p.Queues[1:]
	return p
}

// expectNoRoutingProblem lets the nodes compare the records with the remembered publishes. Any
// report would be false, because no queue misses a message.
func (f *planFollower) expectNoRoutingProblem() {
	if sim.Running() {
		time.Sleep(time.Minute)
	}
	overview := admin.CallAPI(f.t, f.nodes[0].HTTP, "GET overview", ``)
	for _, kind := range []string{"misrouted", "half-connected", "content-type", "wrong-vhost", "still-published"} {
		if strings.Contains(overview, `"`+kind+`"`) {
			f.t.Errorf("%s is reported: %s", kind, overview)
		}
	}
}

func followRandomPlan(t *testing.T, nodes ...*harness.Broker) {
	file, b := randomDefinitions(t), nodes[0]
	admin.CallAPI(t, b.HTTP, "POST definitions", file)
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	must(t, ch.Confirm(false))
	f := &planFollower{
		t: t, nodes: nodes, publisher: client.NewConfirmer(t, ch), clients: map[string]*kgo.Client{},
		routes: map[[2]string][]string{}, owed: map[string]int{},
	}
	first := f.services(askForPlan(t, file, "-"))
	f.plan = first
	var half, back, rest [][]string
	for i, q := range first.Queues {
		f.startWorker(q.Name)
		isSingle := strings.Contains(file, `true},"name":"`+q.Name+`"`)
		if isSpread := len(q.Topics) > 1; isSpread && isSingle || isSpread != slices.Contains(q.Loses, "order") {
			t.Errorf("the order is not accounted for in %+v", q)
		}
		if i%3 > 0 {
			half = append(half, q.Switch...)
		}
		if i%3 == 1 {
			back = append(back, q.Rollback...)
		}
	}
	f.run(nil, f.publish)
	f.run(first.Setup[:len(first.Setup)/2], f.publish)
	f.run(askForPlan(t, "", "-http", b.HTTP).Setup, f.publish)
	f.run(first.Setup, f.publish) // a script that is run again
	f.run(half, f.publish, f.produce)
	f.run(back, f.publish, f.produce)

	f.plan = f.services(askForPlan(t, "", "-http", nodes[len(nodes)-1].HTTP))
	if len(f.plan.Setup) > 0 || !slices.Equal(f.plan.Producers, first.Producers) {
		t.Fatalf("the plan has changed from\n%v to\n%v", first, f.plan)
	}
	for i, q := range f.plan.Queues {
		if rest = append(rest, q.Switch...); q.Done != (i%3 == 2) || q.Done != (len(q.Switch) == 0) {
			t.Errorf("halfway through, the plan has %+v", q)
		}
	}
	f.run(rest, f.publish, f.produce)
	f.expectNoRoutingProblem()
	f.run(askForPlan(t, "", "-http", b.HTTP).Finish, f.produce)
	f.run(nil, f.produce)
	f.expectNoRoutingProblem()
	if last := askForPlan(t, "", "-http", b.HTTP); len(last.Setup)+len(last.Finish) > 0 {
		t.Errorf("steps remain: %v %v", last.Setup, last.Finish)
	}
	f.readGroups()
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.owed) > 0 {
		t.Errorf("missed (1) or surplus (-1): %v\nin %s", f.owed, file)
	}
}

func TestPlanSwitchesARandomTopologyUnderTraffic(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	followRandomPlan(t, harness.Start(t, harness.Options{Alone: true}))
}

func TestPlanSwitchesARandomTopologyOnThreeNodes(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	followRandomPlan(t, harness.StartCluster(t, harness.ClusterOptions{}).Nodes...)
}

func TestPlanReadsFilesAsImportDoes(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b, _ := startEvents(t)
	for _, file := range []string{
		`{"queues":[}`, `{}`, `[]`, `{"queues":1}`, `{"queues":[1]}`, `{"queues":[{"vhost":"/"}]}`,
		`{"bindings":[{"vhost":"/","source":"x","destination":"q","destination_type":"queue"}]}`,
	} {
		planned, status := runWithInput(t, file, "plan", "-")
		imported, _ := runWithInput(t, file, "import", "-http", b.HTTP, "-")
		if status != 1 || !strings.Contains(imported, strings.TrimSpace(strings.TrimPrefix(planned, "polylog plan:"))) {
			t.Errorf("%s:\n%s%s", file, planned, imported)
		}
	}
	const file = `{"queues":[{"name":"wait","arguments":{"x-message-ttl":"5000"}},{"name":"work"},{"name":"log","type":"stream"}],
		"policies":[{"name":"p","pattern":"^w","definition":{"dead-letter-exchange":"","dead-letter-routing-key":"wait"}}]}`
	for _, saved := range []string{file, "\ufeff" + file, "\xff\xfe" + strings.Join(strings.Split(file, ""), "\x00") + "\x00"} {
		out, _ := runWithInput(t, saved, "plan", "-vhost", "shop", "-")
		must(t, client.ExpectText(out, "shop:USER", "wait stays: it is a delay", "log stays", "dead-letters, parallelism", "produce it to topic wait"))
	}
}

func TestPlanShowsOnlyWhatItsUserMaySee(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b, _ := startEvents(t)
	admin.CallAPI(t, b.HTTP, "POST definitions", `{"vhosts":[{"name":"private"}],"queues":[{"vhost":"private","name":"q"}],
		"users":[{"name":"ann","password":"sesame","tags":"management"}],
		"permissions":[{"user":"ann","vhost":"/","configure":".*","write":".*","read":".*"}]}`)
	guest := kadm.NewClient(client.Kafka(t, b, kgo.SASL(plain.Auth{User: "guest", Pass: "guest"}.AsMechanism())))
	_, err := guest.CreateACLs(t.Context(),
		kadm.NewACLs().Deny("User:ann").DenyHosts("*").Topics("billing").ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpAll))
	must(t, err)
	admin.LoginSays(t, b, "plan", 0, "private", "queue delete billing", "exchange delete events")
	admin.LoginSays(t, b, "exchange delete events", 1, "in use")
	out, _ := runWithInput(t, "sesame", "plan", "-http", b.HTTP, "-user", "ann", "-password-file", "-")
	must(t, client.ExpectText(out, "move shipping", "cannot see everything"))
	if strings.Contains(out, "billing") || strings.Contains(out, "private") || strings.Contains(out, "Finish") {
		t.Errorf("the user sees %s", out)
	}
}

func TestPlanKeepsWaitingMessages(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b, ch := startEvents(t)
	client.Declare(t, ch, "wait", amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "shipping"})
	admin.LoginSays(t, b, "exchange pair events -topic-per key", 0)
	const finish = "queue delete billing -if-empty"
	_, err := ch.Consume("billing", "worker", false, false, false, false, nil)
	must(t, err)
	admin.LoginSays(t, b, finish, 1, "in use") // the switch was skipped
	must(t, ch.Cancel("worker", false))
	admin.LoginSays(t, b, "move billing -to-group billing -topics auto", 0)
	admin.LoginSays(t, b, "plan", 0, finish)
	must(t, ch.Tx())
	for _, name := range []string{"wait", "billing"} {
		must(t, ch.PublishWithContext(t.Context(), "", name, false, false, amqp.Publishing{Expiration: "3600000"}))
	}
	must(t, ch.TxCommit())
	admin.AwaitAPI(t, b, "polylog/plan", `"stays":"delay"`, "its group misses what AMQP clients publish")
	admin.LoginSays(t, b, finish, 1, "not empty")
	admin.LoginSays(t, b, "topic delete order.paid -if-empty", 1, "requires a queue")
	_, err = ch.QueuePurge("billing", false)
	must(t, err)
	admin.LoginSays(t, b, finish, 0, "deleted queue billing")
}

func TestRepeatedSetupAcceptsOnlyTheSameTopic(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b, _ := startEvents(t)
	const create = "topic create to.events route.exchange=events ack.policy=retain"
	admin.LoginSays(t, b, create+" -if-not-exists", 0, "created")
	admin.LoginSays(t, b, create+" -if-not-exists -partitions 1", 0, "found topic to.events")
	admin.LoginSays(t, b, create, 1, "exists")
	for _, other := range []string{"-partitions 2", "route.key=topic", "route.exchange=amq.topic", "ack.policy=delete"} {
		admin.LoginSays(t, b, create+" -if-not-exists "+other, 1, "exists with other settings")
	}
}

func TestPrintedCommandsReachThePlannedBroker(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := harness.Start(t, harness.Options{Alone: true})
	declareBindings(t, b, "-x -q -k", "x q k")
	out, _ := runWithInput(t, "", "plan", "-http", b.HTTP)
	for line := range strings.Lines(out) {
		if _, command, found := strings.Cut(line, " polylog "); found && !strings.Contains(line, "rollback") {
			if said, status := runWithInput(t, "", strings.Fields(command)...); status != 0 {
				t.Errorf("%s: %s", command, said)
			}
		}
	}
	admin.LoginSays(t, b, "plan", 0, "there are no queues to switch")
}

func TestPlanExplainsABrokerThatCannotPlan(t *testing.T) {
	t.Parallel()
	rabbit := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, `{"error":"Object Not Found","reason":"Not Found"}`, http.StatusNotFound)
	}))
	defer rabbit.Close()
	out, _ := runWithInput(t, "", "plan", "-http", rabbit.URL)
	must(t, client.ExpectText(out, "polylog plan FILE"))
}
