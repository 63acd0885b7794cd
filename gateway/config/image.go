package config

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// The variables with which RabbitMQ's image gets its first user and vhost.
const (
	DefaultUserEnv     = "RABBITMQ_DEFAULT_USER"
	DefaultPasswordEnv = "RABBITMQ_DEFAULT_PASS"
	DefaultVhostEnv    = "RABBITMQ_DEFAULT_VHOST"
)

// imageVariable is a variable of RabbitMQ's or Kafka's images that has a counterpart here.
type imageVariable struct {
	key string
	// format makes the key's value of the variable's. Without a format the variable is not followed,
	// because its key means something else, or could delete records.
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
	"KAFKA_LOG_RETENTION_HOURS":         {key: "retention.time"},
	"KAFKA_LOG_RETENTION_MINUTES":       {key: "retention.time"},
	"KAFKA_LOG_RETENTION_MS":            {key: "retention.time"},
	"KAFKA_OFFSETS_RETENTION_MINUTES":   {key: "group.offsets_retention"},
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
	// Kubernetes gives these variables to every container beside a service of such a name.
	serviceLink = regexp.MustCompile(`^\w+(_SERVICE_(HOST|PORT)|_PORT_\d+_(TCP|UDP)|_PORT=tcp://)`)
)

// imageEnv holds the variables of RabbitMQ's and Kafka's images that are not yet accounted for.
// Warnings do not show their values, which can be passwords.
type imageEnv struct {
	*loader
	values map[string]string
}

// readImageEnv follows each such variable, or warns of it. Only the image does, which sets
// container.guess: elsewhere the variables may be meant for another broker beside this one.
func (l *loader) readImageEnv(environ []string) {
	if l.c.sources["container.guess"] == "" {
		return
	}
	e := imageEnv{l, map[string]string{}}
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		if value != "" && imageVariableName.MatchString(name) && !serviceLink.MatchString(entry) {
			e.values[name] = value
		}
	}
	e.readLogin()
	e.readListeners()
	for _, name := range slices.Sorted(maps.Keys(e.values)) {
		if v, known := imageVariables[strings.Replace(name, bitnamiPrefix, "KAFKA_", 1)]; known {
			e.read(name, v)
		}
	}
	e.ignore("Polylog reads no such variable", slices.Sorted(maps.Keys(e.values))...)
}

// bitnamiPrefix stands for KAFKA_ in Bitnami's image.
const bitnamiPrefix = "KAFKA_CFG_"

// take returns those of the names that are set, and forgets them.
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

func (e imageEnv) ignore(because string, names ...string) {
	if set := e.take(names); len(set) == 1 {
		e.c.Warnings = append(e.c.Warnings, set[0]+" was ignored, because "+because)
	} else if last := len(set) - 1; last > 0 {
		e.c.Warnings = append(e.c.Warnings, strings.Join(set[:last], ", ")+" and "+set[last]+" were ignored, because "+because)
	}
}

func (e imageEnv) read(name string, v imageVariable) {
	s, _ := find(e.rows, v.key)
	switch {
	case e.c.sources[v.key] != "":
		e.ignore(v.key+" is set", name)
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

// checkValue tries a value on a spare configuration. A variable that was written for another broker
// must not keep this one from starting.
func checkValue(key, value string) error {
	s, _ := find(Default().settings(), key)
	return cmp.Or(s.to.parse(value), s.to.check())
}

func (e imageEnv) readLogin() {
	c := e.c
	if vhost := e.values[DefaultVhostEnv]; vhost != "" && !slices.Contains(c.Vhosts, vhost) {
		c.Vhosts, c.sources["vhosts"] = append(c.Vhosts, vhost), cmp.Or(c.sources["vhosts"], DefaultVhostEnv)
	}
	name, password := cmp.Or(e.values[DefaultUserEnv], GuestUser), cmp.Or(e.values[DefaultPasswordEnv], GuestUser)
	switch {
	case c.sources["users"] != "":
		e.ignore("users is set", DefaultUserEnv, DefaultPasswordEnv)
	case name == GuestUser && password == GuestUser: // everybody knows this password, so guest stays local
	default:
		c.Users = []User{{Name: name, Password: password, Vhosts: []string{AnyVhost}, Tags: []string{"administrator"}}}
		c.sources["users"] = DefaultUserEnv + " and " + DefaultPasswordEnv
	}
	e.follow(DefaultUserEnv, DefaultPasswordEnv, DefaultVhostEnv)
}
