// Command clients runs client programs in several languages against a broker and reports the
// results. `make conformance` calls it.
//
// The programs are in subdirectories, for example python/pika_client.py, node/kafkajs_client.js and
// tools/kcat.sh. Each one reads its settings from the environment (AMQP_ADDRESS, KAFKA_ADDRESS,
// MQTT_ADDRESS, MQTT_WS_ADDRESS, STOMP_ADDRESS, STOMP_WS_ADDRESS, NAME_PREFIX), exercises its
// client library, and prints `ok NAME` or `FAIL NAME: why` for each check.
//
// With -peers the programs run against RabbitMQ, Apache Kafka and Mosquitto, which validates the
// checks themselves. Only the programs named crossing and moving require Polylog, because they use
// several protocols on one log.
//
// scripts/clients.sh installs the dependencies. Unless addresses are given, the command starts its
// own broker. That broker must survive the run, shut down cleanly, and leave a log that passes
// `polylog check`.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
)

func main() {
	var o options
	flag.StringVar(&o.amqp, "amqp", "", "serve AMQP checks from the broker at this `ADDRESS` instead of starting one")
	flag.StringVar(&o.kafka, "kafka", "", "serve Kafka checks from the broker at this `ADDRESS` instead of starting one")
	flag.StringVar(&o.mqtt, "mqtt", "", "serve MQTT checks from the broker at this `ADDRESS` instead of starting one")
	flag.StringVar(&o.websocket, "websocket", "", "with -mqtt: that broker serves MQTT over WebSocket at this `ADDRESS`")
	flag.BoolVar(&o.crossing, "crossing", false, "the given addresses are one Polylog, so run the checks that cross as well")
	flag.BoolVar(&o.peers, "peers", false, "run against RabbitMQ, Apache Kafka and Mosquitto, which are started, to see that the checks are right")
	flag.StringVar(&o.only, "only", "", "run only the programs whose name contains this `WORD`")
	flag.IntVar(&o.jobs, "jobs", 3, "how many programs run at once")
	flag.Parse()
	o.checks = flag.Args()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ok, err := run(ctx, o)
	if err != nil {
		fmt.Fprintln(os.Stderr, "clients:", err)
	}
	if err != nil || !ok {
		stop()
		os.Exit(1)
	}
}

// options are the command's flags.
type options struct {
	amqp, kafka     string
	mqtt, websocket string
	crossing, peers bool
	only            string
	jobs            int
	checks          []string // words: only checks whose name contains one
}

// program is a client program.
type program struct {
	name  string
	needs need
	argv  []string // argv[0] from the root of the project
}

// need is what a program must have an address for.
type need int

const (
	needAMQP need = 1 << iota
	needKafka
	needMQTT
	needSTOMP
	needOneLog     // the addresses are views of one log
	needCommands   // POLYLOG is the binary, and its commands reach the broker at HTTP_ADDRESS
	needManagement // RabbitMQ's management API is at HTTP_ADDRESS
	needRegistry   // REGISTRY_URL is the schema registry of the broker at the other addresses
)

const (
	python = "bin/clients/python/bin/python"
	node   = "node"
	bash   = "bash"
)

// programs are in the order in which they are started: those that take longest first, so that all
// end together.
var programs = []program{
	{"kafka's tools", needKafka, []string{bash, "e2e/clients/java/kafka_tools.sh"}},
	{"kafka's tools for security", needKafka | needCommands, []string{bash, "e2e/clients/java/kafka_security.sh"}},
	{"groups: java", needKafka, []string{bash, "e2e/clients/java/kafka_groups.sh"}},
	{"groups: confluent-kafka", needKafka, []string{python, "e2e/clients/python/confluent_groups.py"}},
	{"java: transactions, streams, admin scripts", needKafka, []string{bash, "e2e/clients/java/run.sh", "e2e/clients/java/Transactions.java"}},
	{"examples", needAMQP | needKafka | needOneLog, []string{bash, "e2e/clients/tools/examples.sh"}},
	{"kafkajs", needKafka, []string{node, "e2e/clients/node/kafkajs_client.js"}},
	{"confluent-kafka", needKafka, []string{python, "e2e/clients/python/confluent_client.py"}},
	{"celery", needAMQP, []string{python, "e2e/clients/python/celery_client.py"}},
	{"celery 5.6, quorum queues", needAMQP, []string{"bin/clients/celery56/bin/python", "e2e/clients/python/celery_quorum_client.py"}},
	{"spring-amqp", needAMQP, []string{bash, "e2e/clients/spring/run.sh", "e2e/clients/spring/SpringClient.java"}},
	{"amqp 1.0: spring boot", needAMQP, []string{bash, "e2e/clients/spring/run.sh", "e2e/clients/boot/BootClient.java"}},
	{"amqp 1.0: rabbitmq's java client", needAMQP, []string{bash, "e2e/clients/spring/run.sh", "e2e/clients/boot/RabbitClient.java"}},
	{"amqp 1.0: qpid jms", needAMQP, []string{bash, "e2e/clients/spring/run.sh", "e2e/clients/jms/JmsClient.java"}},
	{"amqp 1.0: qpid jms, beyond rabbitmq", needCommands, []string{"env", "BEYOND_RABBITMQ=1", bash, "e2e/clients/spring/run.sh", "e2e/clients/jms/JmsClient.java"}},
	{"stomp: spring's relay", needSTOMP, []string{bash, "e2e/clients/stomp/spring_relay.sh"}},
	{"stomp: stompjs", needSTOMP, []string{node, "e2e/clients/node/stompjs_client.js"}},
	{"stomp: stompjs, beyond rabbitmq", needCommands, []string{"env", "BEYOND_RABBITMQ=1", node, "e2e/clients/node/stompjs_client.js"}},
	{"stomp: stomp.py", needSTOMP, []string{"bin/clients/stomp-python/bin/python", "e2e/clients/python/stomp_client.py"}},
	{"moving: java", needCommands, []string{bash, "e2e/clients/spring/run.sh", "e2e/clients/spring/Moving.java"}},
	{"moving: pika, confluent-kafka", needCommands, []string{python, "e2e/clients/python/moving.py"}},
	{"crossing: odd records", needAMQP | needKafka | needOneLog, []string{python, "e2e/clients/python/odd_records.py"}},
	{"pika", needAMQP, []string{python, "e2e/clients/python/pika_client.py"}},
	{"schemas: confluent-kafka", needRegistry, []string{python, "e2e/clients/python/registry_client.py"}},
	{"schemas: javascript", needRegistry, []string{node, "e2e/clients/node/registry_clients.js"}},
	{"schemas: franz-go", needRegistry, []string{"go", "run", "./e2e/clients/sr"}},
	{"kcat", needKafka, []string{bash, "e2e/clients/tools/kcat.sh"}},
	{"kafka-python", needKafka, []string{python, "e2e/clients/python/kafka_python_client.py"}},
	{"amqplib", needAMQP, []string{node, "e2e/clients/node/amqplib_client.js"}},
	{"aio-pika", needAMQP, []string{python, "e2e/clients/python/aio_pika_client.py"}},
	{"masstransit's topology", needAMQP, []string{python, "e2e/clients/python/masstransit_topology.py"}},
	{"management: rabbitmqadmin", needAMQP | needManagement, []string{bash, "e2e/clients/tools/rabbitmqadmin.sh"}},
	{"management: flower", needAMQP | needManagement, []string{"bin/clients/celery56/bin/python", "e2e/clients/python/flower_client.py"}},
	{"management: rascal", needAMQP | needManagement, []string{node, "e2e/clients/node/rascal_client.js"}},
	{"bunny", needAMQP, []string{"ruby", "e2e/clients/ruby/bunny_client.rb"}},
	{"watermill", needAMQP, []string{"go", "run", "-C", "e2e/clients/watermill", "."}},
	{"rabbitmq-client", needAMQP, []string{node, "e2e/clients/node/rabbitmq_client.js"}},
	{"amqpstorm", needAMQP, []string{python, "e2e/clients/python/amqpstorm_client.py"}},
	{"aioamqp", needAMQP, []string{python, "e2e/clients/python/aioamqp_client.py"}},
	{"amqp 1.0: go-amqp", needAMQP, []string{"go", "run", "./e2e/clients/goamqp"}},
	{"amqp 1.0: rhea", needAMQP, []string{node, "e2e/clients/node/rhea_client.js"}},
	{"amqp 1.0: proton", needAMQP, []string{python, "e2e/clients/python/proton_client.py"}},
	{"amqp 1.0: rabbitmq's python client", needAMQP, []string{python, "e2e/clients/python/rabbitmq_amqp_client.py"}},
	{"amqp 1.0: moving: proton, confluent-kafka", needCommands, []string{python, "e2e/clients/python/moving_amqp10.py"}},
	{"mqtt: paho", needMQTT, []string{python, "e2e/clients/python/paho_client.py"}},
	{"mqtt: paho.golang", needMQTT, []string{"go", "run", "./e2e/clients/paho"}},
	{"mqtt: mqtt.js", needMQTT, []string{node, "e2e/clients/node/mqttjs_client.js"}},
	{"mqtt: mosquitto's tools", needMQTT, []string{bash, "e2e/clients/tools/mosquitto.sh"}},
	{"crossing: mqtt, amqp-tools, kcat", needAMQP | needKafka | needMQTT | needOneLog, []string{bash, "e2e/clients/tools/crossing_mqtt.sh"}},
	{"amqp-tools", needAMQP, []string{bash, "e2e/clients/tools/amqp_tools.sh"}},
	{"crossing: pika, confluent-kafka", needAMQP | needKafka | needOneLog, []string{python, "e2e/clients/python/crossing.py"}},
	{"crossing: one queue for pika and share consumers", needAMQP | needKafka | needOneLog, []string{python, "e2e/clients/python/one_queue.py"}},
	{"crossing: spring's replies", needAMQP | needKafka | needMQTT | needOneLog, []string{bash, "e2e/clients/spring/run.sh", "e2e/clients/spring/Replies.java"}},
	{"crossing: faststream", needAMQP | needKafka | needMQTT | needOneLog, []string{python, "e2e/clients/python/faststream_client.py"}},
	{"crossing: amqplib, kafkajs", needAMQP | needKafka | needOneLog, []string{node, "e2e/clients/node/crossing.js"}},
	{"crossing: amqp-tools, kcat", needAMQP | needKafka | needOneLog, []string{bash, "e2e/clients/tools/crossing.sh"}},
}

// overRestart runs before the broker is restarted and after, with PHASE in its environment.
var overRestart = program{"restart: pika, confluent-kafka", needAMQP | needKafka | needOneLog, []string{python, "e2e/clients/python/restart.py"}}

// programLimit is how long a program may take. The longest, which starts some 25 JVMs, needs five
// minutes on two cores that are busy with other work.
const programLimit = 10 * time.Minute

// run runs the programs that the options name and reports whether all checks passed.
func run(ctx context.Context, o options) (ok bool, err error) {
	root, err := harness.Root()
	if err != nil {
		return false, err
	}
	s := &suite{root: root, options: o, report: newReport(os.Stdout), prefix: fmt.Sprintf("check%d", os.Getpid())}
	end, err := s.start()
	if err != nil {
		return false, err
	}
	s.runAll(ctx)
	if s.broker != nil && strings.Contains(overRestart.name, o.only) {
		s.restart(ctx)
	}
	end()
	if s.broker != nil {
		err = errors.Join(s.runLogins(ctx), s.runHealthy(ctx), s.runFrameworks(ctx))
	}
	return s.report.close(), errors.Join(err, ctx.Err())
}

// suite is one run.
type suite struct {
	root    string
	options options
	report  *report
	prefix  string // begins all names that the programs make

	amqp, kafka     string
	mqtt, websocket string
	has             need
	broker          *harness.Broker // if it was started here
	commands        []string        // the environment for its commands
}

// start has the brokers run. The function it returns ends them, and reports how that went.
func (s *suite) start() (end func(), err error) {
	if s.websocket, err = harness.FreeAddress(); err != nil {
		return nil, err
	}
	o := s.options
	switch {
	case o.peers:
		return s.startPeers()
	case o.amqp != "" || o.kafka != "" || o.mqtt != "":
		s.amqp, s.kafka, s.mqtt, s.websocket = o.amqp, o.kafka, o.mqtt, o.websocket
		if o.amqp != "" {
			s.has |= needAMQP
		}
		if o.kafka != "" {
			s.has |= needKafka
		}
		if o.mqtt != "" {
			s.has |= needMQTT
		}
		if o.crossing {
			s.has |= needOneLog
		}
		return func() {}, nil
	}
	registry, err := harness.FreeAddress()
	if err != nil {
		return nil, err
	}
	args := []string{"--websocket", s.websocket, "--set", "schemas.listen=" + registry}
	if os.Getenv("E2E_NODES") != "" { // Several nodes cannot share the address.
		args, s.websocket = nil, ""
	}
	binary, err := harness.Binary()
	if err != nil {
		return nil, err
	}
	secret := "POLYLOG_HTTP_SECRET=" + rand.Text()
	// All programs share this broker, and some of them create users.
	b, err := harness.Launch(harness.Options{Args: args, Env: harness.AnonymousLocal(secret), STOMP: true})
	if err != nil {
		return nil, err
	}
	s.commands = []string{secret, "POLYLOG=" + binary, "HTTP_ADDRESS=" + b.HTTP, "STOMP_ADDRESS=" + b.STOMP, "STOMP_WS_ADDRESS=" + b.WebSTOMP}
	s.amqp, s.kafka, s.mqtt, s.has = b.AMQP, b.Kafka, b.MQTT, needAMQP|needKafka|needMQTT|needSTOMP|needOneLog|needCommands|needManagement
	if args == nil {
		registry = b.HTTP + "/api/schemas"
	}
	s.commands, s.has = append(s.commands, "REGISTRY_URL=http://"+registry), s.has|needRegistry
	s.broker = b
	return func() { s.endBroker(b) }, nil
}

// startPeers starts the other brokers, as far as the chosen programs need them.
func (s *suite) startPeers() (end func(), err error) {
	var rabbitMQ []string
	for _, l := range [][2]string{
		{"HTTP_ADDRESS", "management.tcp.ip = 127.0.0.1\nmanagement.tcp.port = "},
		{"STOMP_ADDRESS", "# plugin rabbitmq_stomp\nstomp.listeners.tcp.1 = 127.0.0.1:"},
		{"STOMP_WS_ADDRESS", "# plugin rabbitmq_web_stomp\nweb_stomp.tcp.ip = 127.0.0.1\nweb_stomp.tcp.port = "},
	} {
		port, err := harness.FreePort()
		if err != nil {
			return nil, err
		}
		s.commands = append(s.commands, fmt.Sprint(l[0], "=127.0.0.1:", port))
		rabbitMQ = append(rabbitMQ, strings.Split(fmt.Sprint(l[1], port), "\n")...)
	}
	var started []*harness.Peer
	end = func() {
		for _, p := range started {
			s.report.check(p.Name, "it ends", p.Close(), 0)
		}
	}
	for _, peer := range []struct {
		serves  need
		address *string
		launch  func(...string) (*harness.Peer, error)
		config  []string
	}{
		{needAMQP | needSTOMP | needManagement, &s.amqp, harness.LaunchRabbitMQ, rabbitMQ},
		{needKafka, &s.kafka, harness.LaunchKafka, nil},
		{needMQTT, &s.mqtt, harness.LaunchMosquitto, []string{harness.MosquittoListener(s.websocket), "protocol websockets"}},
	} {
		uses := func(p program) bool { return p.needs&^peer.serves == 0 && strings.Contains(p.name, s.options.only) }
		if !slices.ContainsFunc(programs, uses) {
			continue
		}
		p, err := peer.launch(peer.config...)
		if err != nil {
			end()
			return nil, err
		}
		fmt.Printf("against %s %s\n", p.Name, p.Version)
		started, *peer.address, s.has = append(started, p), p.Address, s.has|peer.serves
	}
	return end, nil
}

// endBroker holds the broker to what it owes after all programs have run.
func (s *suite) endBroker(b *harness.Broker) {
	began := time.Now()
	var err error
	if b.Ended() {
		err = errors.New("it ended by itself")
	}
	s.report.check("polylog", "it still runs after all of this", err, 0)
	err = b.Stop()
	s.report.check("polylog", "it ends in order when it is told to", err, time.Since(began))
	began = time.Now()
	binary, err := harness.Binary()
	if err == nil {
		var text []byte
		if text, err = exec.Command(binary, "check", b.Dir).CombinedOutput(); err != nil {
			err = fmt.Errorf("%w: %s", err, text)
		}
	}
	s.report.check("polylog", "polylog check finds nothing wrong in its log", err, time.Since(began))
	if s.report.failed > 0 {
		fmt.Print(b.Log())
	}
	if err := b.Close(); err != nil {
		fmt.Println(err)
	}
}

// runAll runs the programs, a few at a time.
func (s *suite) runAll(ctx context.Context) {
	slots := make(chan struct{}, max(1, s.options.jobs))
	var wg sync.WaitGroup
	for _, p := range programs {
		if !strings.Contains(p.name, s.options.only) || p.needs&^s.has != 0 {
			continue
		}
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			s.runProgram(ctx, p)
		})
	}
	wg.Wait()
}

// restart stops the broker in order, then kills it, and sees what is left each time.
func (s *suite) restart(ctx context.Context) {
	for _, how := range []struct {
		name string
		end  func() error
	}{{"stopped", s.broker.Stop}, {"killed", s.broker.Kill}} {
		p := overRestart
		p.name += ", " + how.name
		prefix := "NAME_PREFIX=" + s.prefix + "." + how.name
		s.runProgram(ctx, p, "PHASE=before", prefix)
		began := time.Now()
		err := how.end()
		if err == nil {
			err = s.broker.Start()
		}
		s.report.check("polylog", "it starts again after it was "+how.name, err, time.Since(began))
		if err != nil {
			return
		}
		s.runProgram(ctx, p, "PHASE=after", prefix)
	}
}

// runProgram runs one and reports its checks. env is added to its environment.
func (s *suite) runProgram(ctx context.Context, p program, env ...string) {
	ctx, cancel := context.WithTimeoutCause(ctx, programLimit, fmt.Errorf("not done within %v", programLimit))
	defer cancel()
	argv := append(p.argv[:len(p.argv):len(p.argv)], s.options.checks...)
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir = s.root
	var modules []string
	for _, folder := range []string{"node", "stomp-node", "page"} {
		modules = append(modules, filepath.Join(s.root, "bin/clients", folder, "node_modules"))
	}
	cmd.Env = append(os.Environ(), "AMQP_ADDRESS="+s.amqp, "KAFKA_ADDRESS="+s.kafka, "NAME_PREFIX="+s.prefix,
		"MQTT_ADDRESS="+s.mqtt, "MQTT_WS_ADDRESS="+s.websocket,
		"NODE_PATH="+strings.Join(modules, ":"), "PYTHONDONTWRITEBYTECODE=1")
	cmd.Env = slices.Concat(cmd.Env, s.commands, env)
	// A group of its own, since programs have children that must go with it.
	cmd.SysProcAttr = harness.OwnGroup()
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = 5 * time.Second
	lines := s.report.lines(p.name)
	var aside tail
	cmd.Stdout, cmd.Stderr = lines, &aside
	err := cmd.Run()
	seen, failed := lines.end()
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	}
	switch {
	case err != nil && failed == 0:
		s.report.check(p.name, "the program ends well", fmt.Errorf("%w: %s", err, aside.text()), 0)
	case err == nil && seen == 0 && len(s.options.checks) == 0:
		s.report.check(p.name, "the program checks something", fmt.Errorf("it printed no check: %s", aside.text()), 0)
	}
}
