package config

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/config/oldimage"
)

// These variables set the default user and vhost in RabbitMQ's image.
const (
	DefaultUserEnv     = "RABBITMQ_DEFAULT_USER"
	DefaultPasswordEnv = "RABBITMQ_DEFAULT_PASS"
	DefaultVhostEnv    = "RABBITMQ_DEFAULT_VHOST"
)

// imageVariable is a variable of RabbitMQ's or Kafka's images that has a counterpart here.
type imageVariable struct {
	key string
	// format converts the variable's value to the key's value. If it is nil, the variable is not
	// applied, because the key means something else or could delete records.
	format string
}

var imageVariables = map[string]imageVariable{
	"KAFKA_NUM_PARTITIONS":                   {"kafka.partitions", "%s"},
	"KAFKA_AUTO_CREATE_TOPICS_ENABLE":        {"kafka.auto_create_topics", "%s"},
	"KAFKA_MESSAGE_MAX_BYTES":                {"kafka.message_max", "%sB"},
	"KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": {"group.initial_delay", "%sms"},
	"KAFKA_TRANSACTION_MAX_TIMEOUT_MS":       {"kafka.transaction_timeout_max", "%sms"},
	"RABBITMQ_NODE_PORT":                     {"amqp.listen", ":%s"},

	"KAFKA_ADVERTISED_HOST_NAME":        {key: "kafka.advertise"},
	"KAFKA_BROKER_ID":                   {key: "kafka.node_id"},
	"KAFKA_NODE_ID":                     {key: "kafka.node_id"},
	"KAFKA_HEAP_OPTS":                   {key: "limits.memory"},
	"KAFKA_LOG_DIRS":                    {key: "data"},
	"KAFKA_LOG_RETENTION_BYTES":         {key: "retention.bytes"},
	"KAFKA_SASL_ENABLED_MECHANISMS":     {key: "kafka.anonymous"},
	"RABBITMQ_ERLANG_COOKIE":            {key: "cluster.secret"},
	"RABBITMQ_LOAD_DEFINITIONS":         {key: "definitions"},
	"RABBITMQ_MNESIA_BASE":              {key: "data"},
	"RABBITMQ_MNESIA_DIR":               {key: "data"},
	"RABBITMQ_NODENAME":                 {key: "node"},
	"RABBITMQ_PASSWORD":                 {key: "users"},
	"RABBITMQ_USERNAME":                 {key: "users"},
	"RABBITMQ_VM_MEMORY_HIGH_WATERMARK": {key: "limits.memory"},
}

var (
	imageVariableName = regexp.MustCompile(`^(KAFKA|RABBITMQ)_\w+$`)
	// Kubernetes sets these variables in every container if a service has such a name.
	serviceLink = regexp.MustCompile(`^\w+(_SERVICE_(HOST|PORT)|_PORT_\d+_(TCP|UDP)|_PORT=tcp://)`)
	// An ignored variable can affect data or access if sensitiveName matches its name, unless
	// harmlessEntry matches NAME=VALUE.
	sensitiveName = regexp.MustCompile(`SSL|TLS|SASL|JAAS|AUTH|ACL|USER|PASS|LDAP|VHOST|LISTENERS|ADVERTISED|PORT_NUMBER|` +
		`RETENTION|CLEANUP|COMPACT|TOPICS?_ENABLE|TIMESTAMP|MESSAGE_MAX|(KAFKA|CFG)_NUM_PARTITIONS|DEFINITIONS|CONFIG|PLUGINS|_ARGS`)
	harmlessEntry = regexp.MustCompile(`(?i)^\w*(INTER_BROKER|CONTROLLER|ZOOKEEPER|JMX|CHECK_INTERVAL|SECURE_PASSWORD|` +
		`DELETE_TOPIC_ENABLE=true$|CLEANUP_POLICY=delete$|RETENTION_BYTES=-1$|LOAD_DEFINITIONS=no$)`)
)

// imageEnv holds the variables of RabbitMQ's and Kafka's images that are not yet accounted for.
// Warnings do not show their values, which can be passwords.
type imageEnv struct {
	*loader
	values    map[string]string
	container oldimage.Container
}

// readImageEnv applies each such variable, or warns about it. It runs only in the image, which sets
// container.guess. Elsewhere, the variables may be meant for another broker on the same machine.
func (l *loader) readImageEnv(environ []string, root string) {
	if l.c.sources["container.guess"] == "" {
		return
	}
	e := imageEnv{l, map[string]string{}, oldimage.New(environ, root)}
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		if value != "" && imageVariableName.MatchString(name) && !serviceLink.MatchString(entry) {
			e.values[name] = value
		}
	}
	rabbitMQ := e.container.ReadRabbitMQ()
	hasKafkaListeners, kafkaTLS := e.findKafkaLogins()
	e.readLogins(rabbitMQ)
	e.readHTTPMethod(rabbitMQ)
	e.readData(rabbitMQ)
	e.readListeners()
	e.restrict(slices.Concat(rabbitMQ.Restrictions(), e.c.OldImage.Mosquitto.Restrictions(), e.container.KafkaRestrictions())...)
	e.restrictByVariables(hasKafkaListeners)
	for _, name := range slices.Sorted(maps.Keys(e.values)) {
		if v, known := imageVariables[strings.Replace(name, bitnamiPrefix, "KAFKA_", 1)]; known {
			e.read(name, v)
		}
	}
	e.confinePorts(rabbitMQ, kafkaTLS)
	e.ignore("Polylog reads no such variable", slices.Sorted(maps.Keys(e.values))...)
}

// bitnamiPrefix replaces KAFKA_ in Bitnami's image.
const bitnamiPrefix = "KAFKA_CFG_"

// take returns those of the named variables that are set, and removes them from the remaining ones.
func (e imageEnv) take(names []string) (set []string) {
	for _, name := range names {
		if e.values[name] != "" {
			set = append(set, name)
			delete(e.values, name)
		}
	}
	return set
}

func (e imageEnv) follow(names ...string) { e.c.Followed = append(e.c.Followed, e.take(names)...) }

func (e imageEnv) matching(pattern *regexp.Regexp) (names []string) {
	for _, name := range slices.Sorted(maps.Keys(e.values)) {
		if pattern.MatchString(name) {
			names = append(names, name)
		}
	}
	return names
}

// report records ignored settings that can affect data or access. They become problems.
func (e imageEnv) report(details ...string) {
	e.c.OldImage.Ignored = append(e.c.OldImage.Ignored, details...)
}

// ignore warns of variables, and reports those that can affect data or access.
func (e imageEnv) ignore(because string, names ...string) {
	e.report(sayIgnored(because, slices.DeleteFunc(e.matching(sensitiveName), func(name string) bool {
		return !slices.Contains(names, name) || harmlessEntry.MatchString(name+"="+e.values[name])
	}))...)
	e.c.Warnings = append(e.c.Warnings, sayIgnored(because, e.take(names))...)
}

// override warns of variables that the operator has replaced with a Polylog setting.
func (e imageEnv) override(key string, names ...string) {
	e.c.Warnings = append(e.c.Warnings, sayIgnored(key+" is set", e.take(names))...)
}

// sayIgnored returns a sentence that lists the ignored names, or nothing if there are no names.
func sayIgnored(because string, names []string) []string {
	switch last := len(names) - 1; last {
	case -1:
		return nil
	case 0:
		return []string{names[0] + " was ignored, because " + because}
	default:
		return []string{strings.Join(names[:last], ", ") + " and " + names[last] + " were ignored, because " + because}
	}
}

func (e imageEnv) read(name string, v imageVariable) {
	s, _ := find(e.rows, v.key)
	switch {
	case e.c.sources[v.key] != "":
		e.override(v.key, name)
	case v.format == "":
		e.ignore("Polylog has its own setting: "+s.env(), name)
	default:
		value := fmt.Sprintf(v.format, strings.ToLower(strings.TrimSpace(e.values[name])))
		if checkValue(v.key, value) != nil {
			e.ignore(v.key+" allows only "+s.to.allowed(), name)
			return
		}
		e.set(s, value, name)
		e.follow(name)
	}
}

// checkValue validates a value on a scratch configuration. A variable that was written for another
// broker must not keep this one from starting.
func checkValue(key, value string) error {
	s, _ := find(Default().settings(), key)
	return cmp.Or(s.to.parse(value), s.to.check())
}
