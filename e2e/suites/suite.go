package main

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/suites/system"
)

type protocol string

const (
	amqpZero      protocol = "AMQP 0-9-1"
	amqpOne       protocol = "AMQP 1.0"
	managementAPI protocol = "management API"
	kafkaProtocol protocol = "Kafka"
	mqttThree     protocol = "MQTT 3.1.1"
	mqttFive      protocol = "MQTT 5"
)

// service returns the listener to which a suite of this protocol sends its messages.
func (p protocol) service() service {
	switch p {
	case kafkaProtocol:
		return kafkaService
	case mqttThree, mqttFive:
		return mqttService
	}
	return amqpService
}

// suite is the tests of a Go module, a Python package or a jar, or a scenario.
type suite struct {
	name, module, version string
	protocol              protocol
	limit                 time.Duration

	managed      bool // it uses the management API too
	defaultPorts bool // it dials default ports, and so runs in a network namespace
	logins       logins
	whyOwnBroker string // why it cannot run against a given broker, if it cannot

	serveArgs  []string // of polylog serve
	peerConfig []string // lines of the other broker's configuration
	installs   []string // arguments of scripts/peers.sh

	known         map[string]string // the tests that fail on Polylog, with the reason
	likeReference bool              // Polylog fails the same tests as the reference, so known is not needed

	folder string   // of the package in the Go module
	file   string   // the only file whose tests run; "" for all
	args   []string // of go test
	ginkgo string   // the Go test that runs its Ginkgo specs, if it has any

	// excluded has the Go tests that can crash or hang on Polylog, with the reasons. Only a peer is
	// given them.
	excluded map[string]string

	racy map[string]string // the Go tests that are repeated if they fail, each with its race

	// prepare gets the Go module's folder. It returns the folder to run the suite in and its
	// environment; end undoes it.
	prepare func(ctx context.Context, module string, at target) (run string, env []string, end func() error, err error)

	// One of these is run instead of a Go module's tests, if it is set.
	python   *pytest
	java     func(ctx context.Context, at target, only string) (*result, error)
	scenario scenario
	system   []system.Test
}

func (s suite) title() string { return strings.TrimSpace(s.name + " " + s.version) }

// isPublic reports whether others wrote the tests.
func (s suite) isPublic() bool { return s.scenario == nil && s.system == nil }

func (s suite) services() []service {
	if s.managed {
		return []service{s.protocol.service(), managementService}
	}
	return []service{s.protocol.service()}
}

func (o options) excluded(s suite) []string {
	if o.Peers {
		return nil
	}
	return slices.Sorted(maps.Keys(s.excluded))
}

func suiteNamed(name string) (suite, bool) {
	i := slices.IndexFunc(suites, func(s suite) bool { return s.name == name })
	if i < 0 {
		return suite{}, false
	}
	return suites[i], true
}

func nothing() error { return nil }

// groupsAtOnce lets a consumer group begin with its first member, as the Kafka that the suites are
// compared with does: else each of many groups waits for 3 s.
const groupsAtOnce = "group.initial_delay=0s"

var (
	rabbitDefaultPorts   = []string{"listeners.tcp.default = 127.0.0.1:5672", "management.tcp.ip = 127.0.0.1", "management.tcp.port = 15672"}
	mosquittoDefaultPort = harness.MosquittoListener(defaultAddress[mqttService])
)

var suites = []suite{
	{
		name: "amqp091-go", module: "github.com/rabbitmq/amqp091-go", version: "v1.16.0", protocol: amqpZero, limit: 8 * time.Minute,
		// The suite's tests of reconnection close connections through the management API.
		managed: true, defaultPorts: true, logins: onlyGuest, peerConfig: rabbitDefaultPorts,
		args: []string{"-tags", "integration"}, excluded: amqp091Excluded,
		racy: map[string]string{"TestDeclareArgsRejectToDeadLetterQueue": "it polls ten times without waiting for its own reject"},
		prepare: func(_ context.Context, module string, at target) (run string, env []string, end func() error, err error) {
			return module, []string{"AMQP_URL=" + at.amqpURL() + "/"}, nothing, nil
		},
	},
	{
		name: "aio-pika", module: "aio-pika", version: "10.2.1", protocol: amqpZero, limit: 20 * time.Minute,
		defaultPorts: true, likeReference: true,
		// Most of the other files test the client's own recovery, or need Docker.
		python: &pytest{plugin: "aio_pika_broker", args: []string{"tests/test_amqp.py", "tests/test_amqp_robust.py", "tests/test_rpc.py", "tests/test_master.py"}},
	},
	{
		name: "rabbit-hole", module: "github.com/michaelklishin/rabbit-hole/v3", version: "v3.5.0", protocol: managementAPI, limit: 9 * time.Minute,
		managed: true, defaultPorts: true, logins: onlyGuest, peerConfig: slices.Concat(rabbitDefaultPorts, rabbitHoleConfig),
		known: rabbitHoleKnown, ginkgo: "TestRabbitHole", prepare: prepareRabbitHole,
	},
	{
		name: "go-amqp", module: "github.com/Azure/go-amqp", version: "v1.8.0", protocol: amqpOne, limit: 9 * time.Minute,
		defaultPorts: true, peerConfig: rabbitDefaultPorts, known: goAMQPKnown, prepare: prepareGoAMQP,
		args: []string{"-skip", "^TestConcurrentSessionsOpenClose$"}, // the client can deadlock in it on a busy machine
	},
	{
		name: "rabbitmq-amqp-go", module: "github.com/rabbitmq/rabbitmq-amqp-go-client", version: "v0.4.0", protocol: amqpOne, limit: 9 * time.Minute,
		managed: true, defaultPorts: true, logins: onlyGuest, peerConfig: rabbitDefaultPorts,
		known: rabbitAMQPKnown(), folder: "pkg/rabbitmqamqp", ginkgo: "TestPkg", prepare: prepareRabbitAMQP,
	},
	{
		name: "rabbitmq-amqp-python", module: "rabbitmq-amqp-python-client", version: "0.6.0", protocol: amqpOne, limit: 30 * time.Minute,
		managed: true, defaultPorts: true, logins: onlyGuest, peerConfig: rabbitDefaultPorts, known: rabbitPythonKnown,
		python: &pytest{args: rabbitPythonLeftOut, repository: "rabbitmq/rabbitmq-amqp-python-client"},
	},
	{name: "joram", version: "1.0", protocol: amqpOne, installs: []string{"joram"}, java: runJoram, known: joramKnown()},
	{
		name: "kgo", module: "github.com/twmb/franz-go", version: "v1.22.3", protocol: kafkaProtocol, limit: 9 * time.Minute,
		serveArgs: []string{"--set", groupsAtOnce}, folder: "pkg/kgo",
		prepare: func(_ context.Context, module string, at target) (run string, env []string, end func() error, err error) {
			// The default of 500,000 records is for a cluster on several machines.
			env = []string{"KGO_SEEDS=" + at.address, "KGO_TEST_RF=1", "KGO_TEST_RECORDS=20000", "KGO_LOG_LEVEL=none"}
			if strings.Contains(at.user+at.password, ":") {
				return "", nil, nil, errors.New("it cannot log in with a colon in the name or the password")
			} else if at.user != "" {
				env = append(env, "KGO_TEST_SCRAM="+at.user+":"+at.password)
			}
			return module, env, nothing, nil
		},
	},
	{
		name: "sarama", module: "github.com/IBM/sarama", version: "v1.61.1", protocol: kafkaProtocol, limit: 9 * time.Minute,
		// As its own cluster is set up: clients are led through the proxy, and no topic is made by asking
		// for it.
		serveArgs:    []string{"--set", "kafka.advertise=" + saramaProxied, "--set", "kafka.auto_create_topics=false", "--set", groupsAtOnce},
		peerConfig:   []string{"advertised.listeners=PLAINTEXT://" + saramaProxied, "auto.create.topics.enable=false"},
		whyOwnBroker: "it needs a broker that advertises the suite's own proxy",
		known:        saramaKnown, args: []string{"-tags", "functional"}, prepare: prepareSarama,
	},
	{
		name: "paho-go", module: "github.com/eclipse/paho.mqtt.golang", version: "v1.5.2", protocol: mqttThree, limit: 9 * time.Minute,
		defaultPorts: true, logins: nobody, peerConfig: []string{mosquittoDefaultPort}, file: "fvt_client_test.go",
		excluded: map[string]string{"Test_OverLengthTopic": "it waits forever for a topic of 65,535 bytes, and Polylog allows 4,096"},
		racy:     map[string]string{"Test_Ack_After_Disconnect": "it publishes without waiting for its subscription"},
		prepare: func(_ context.Context, module string, _ target) (run string, env []string, end func() error, err error) {
			return module, []string{"TEST_FVT_ADDR=127.0.0.1"}, nothing, nil
		},
	},
	{
		name: "paho-python", module: "paho-mqtt", version: "2.2.0", protocol: mqttFive, limit: 9 * time.Minute, defaultPorts: true,
		// The suite expects these two settings. Mosquitto has none that refuses a subscription.
		serveArgs:  []string{"--set", "mqtt.keep_alive_max=60s", "--set", "mqtt.denied_filters=test/nosubscribe"},
		peerConfig: []string{"max_keepalive 60", mosquittoDefaultPort},
		// The file's other classes restart the broker.
		python: &pytest{args: []string{"tests/test_mqttv5.py::Test"}, plugin: "paho_broker"},
	},
	{name: "connect", protocol: kafkaProtocol, installs: []string{"kafka"}, serveArgs: []string{"--set", groupsAtOnce}, scenario: connectScenario},
	{name: "mirrormaker", protocol: kafkaProtocol, installs: []string{"kafka"}, serveArgs: []string{"--set", groupsAtOnce}, scenario: mirrorScenario},
	{name: "mirrormaker-defaults", protocol: kafkaProtocol, installs: []string{"kafka"}, scenario: mirrorDefaultsScenario},
	{name: "streams", protocol: kafkaProtocol, installs: []string{"kafka"}, scenario: streamsScenario},
	{name: "streams-restore", protocol: kafkaProtocol, installs: []string{"kafka"}, scenario: restoreScenario(launchStreams, true)},
	{name: "quix-restore", protocol: kafkaProtocol, installs: []string{"quix"}, scenario: restoreScenario(launchQuix, false)},
	{name: "debezium", protocol: kafkaProtocol, installs: []string{"kafka", "debezium"}, serveArgs: []string{"--set", groupsAtOnce}, scenario: debeziumScenario},
	{name: "flink", protocol: kafkaProtocol, installs: []string{"flink"}, scenario: flinkScenario},
	{name: "jms", protocol: amqpOne, installs: []string{"jms"}, scenario: jmsScenario, known: jmsKnown},
	{name: "spring-jms", protocol: amqpOne, installs: []string{"springjms"}, scenario: springScenario},
	{name: "quarkus", protocol: amqpOne, installs: []string{"maven"}, scenario: quarkusScenario},
	{name: "nestjs", protocol: kafkaProtocol, installs: []string{"nestjs"}, scenario: switchingScenario("nestjs")},
	{name: "faststream", protocol: kafkaProtocol, installs: []string{"faststream"}, scenario: switchingScenario("faststream")},
	{name: "watermill", protocol: kafkaProtocol, scenario: switchingScenario("watermill")},
	{name: "system-copier", protocol: kafkaProtocol, installs: []string{"kafka"}, system: system.Copier},
	{name: "system-consumers", protocol: kafkaProtocol, installs: []string{"kafka"}, system: system.Consumers},
	{name: "system-amqp", protocol: kafkaProtocol, installs: []string{"kafka"}, system: system.FromAMQP},
	{name: "system-compaction", protocol: kafkaProtocol, installs: []string{"kafka"}, system: system.Compaction},
	{name: "system-streams", protocol: kafkaProtocol, installs: []string{"system"}, system: system.Streams},
	{name: "system-trogdor", protocol: kafkaProtocol, installs: []string{"system"}, system: system.Trogdor, defaultPorts: true},
}
