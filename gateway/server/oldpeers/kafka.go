package oldpeers

import (
	"cmp"
	"io/fs"
	"maps"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// kafkaFiles lists the paths from which the Apache, Confluent and Bitnami images read a broker's
// properties.
var kafkaFiles = []string{
	"/etc/kafka/server.properties", "/etc/kafka/kafka.properties", "/etc/kafka/kraft/server.properties",
	"/mnt/shared/config/server.properties", "/opt/kafka/config/server.properties", "/opt/kafka/config/kraft/server.properties",
	"/bitnami/kafka/config/server.properties", "/opt/bitnami/kafka/config/server.properties",
}

var (
	replicaCount   = regexp.MustCompile(`(_REPLICATION_FACTOR|MIN_ISR|MIN_INSYNC_REPLICAS)$`)
	trailingNumber = regexp.MustCompile(`\d+$`)
	// addressName matches host names that clouds derive from an IP address. Their trailing number is
	// not a broker number.
	addressName = regexp.MustCompile(`\d+(-\d+){3}$`)
	// controllerName matches the hosts that are assumed to be controllers without a broker role.
	controllerName = regexp.MustCompile(`controller|ctrl|kraft`)
)

// kafka holds a broker's settings under names such as NODE_ID.
type kafka struct {
	settings map[string]setting
	hostname string
}

// readKafka reads a broker's settings. A variable overrides a file, and Bitnami's spelling
// overrides the plain one.
func readKafka(env map[string]string, root fs.FS) kafka {
	k := kafka{map[string]setting{}, env["HOSTNAME"]}
	for file, text := range readFiles(root, kafkaFiles...) {
		for key, value := range assignments(text) {
			k.settings[strings.ToUpper(strings.ReplaceAll(key, ".", "_"))] = setting{value, key + " in " + file}
		}
	}
	if env["ZOOKEEPER_CONNECT"] != "" { // Debezium's image has these without a prefix.
		for _, name := range []string{"ZOOKEEPER_CONNECT", "BROKER_ID", "NODE_ID"} {
			if env[name] != "" {
				k.settings[name] = setting{env[name], name}
			}
		}
	}
	for _, prefix := range []string{"KAFKA_", "KAFKA_CFG_"} {
		for name, value := range env {
			if key, is := strings.CutPrefix(name, prefix); is && !strings.HasPrefix(key, "CFG_") {
				k.settings[key] = setting{value, name}
			}
		}
	}
	return k
}

func (k kafka) first(keys ...string) (s setting) {
	for _, key := range keys {
		s = cmp.Or(s, k.settings[key])
	}
	return s
}

func (k kafka) find() Finding {
	var quorum setting
	for _, key := range []string{"CONTROLLER_QUORUM_VOTERS", "INITIAL_CONTROLLERS", "CONTROLLER_QUORUM_BOOTSTRAP_SERVERS"} {
		s := k.settings[key]
		if len(entries(s.value)) > 1 {
			return Finding{Several: s.source + " names several controllers"}
		}
		quorum = cmp.Or(quorum, s)
	}
	for _, key := range slices.Sorted(maps.Keys(k.settings)) {
		s := k.settings[key]
		if copies, _ := strconv.Atoi(s.value); copies > 1 && replicaCount.MatchString(key) {
			return Finding{Several: s.source + " asks for copies on several brokers"}
		}
	}
	if zooKeeper := k.settings["ZOOKEEPER_CONNECT"]; zooKeeper.value != "" {
		return k.beside(zooKeeper, "0")
	}
	if quorum.value == "" {
		return Finding{}
	}
	voterID, host := splitVoter(quorum.value)
	roles := k.settings["PROCESS_ROLES"].value
	switch isController := strings.Contains(roles, "controller"); {
	case isController && !strings.Contains(roles, "broker"): // no client connects to a pure controller
		return Finding{}
	case voterID != "" && voterID == k.id().value, voterID == "" && isController && k.isOwnHost(host):
		return Finding{}
	case !isController && !controllerName.MatchString(firstLabel(host)):
		return Finding{Several: quorum.source + " names a controller that may be a broker too"}
	}
	return k.beside(quorum, voterID)
}

// beside evaluates a broker whose ZooKeeper or controller is a separate service. That service's id
// is "" if it is unknown. Brokers that share such a service have different ids, and only the first
// may start. Some setups count from 0 or let Kafka choose the id, so the number in the host name is
// considered too.
func (k kafka) beside(shared setting, sharedID string) Finding {
	id, number := k.id(), k.hostNumber()
	var isFirst bool
	switch id.value {
	case "1", "1001": // 1001 is the first id that Kafka generates.
		isFirst = true
	case "0":
		isFirst = number == ""
	case "2":
		isFirst = sharedID == "1" || sharedID == "" && (number == "" || number == "1")
	case "", "-1":
		isFirst = number == "" || number == "1"
	}
	if isFirst {
		return Finding{Doubt: shared.source}
	}
	return Finding{Several: shared.source + " names a service that brokers share, and " +
		cmp.Or(id.source, "the advertised host") + " is not that of a first broker"}
}

// id returns the broker's id. An image that computes it with a command is meant to be scaled.
func (k kafka) id() setting { return k.first("NODE_ID", "BROKER_ID", "BROKER_ID_COMMAND") }

// hosts returns the names under which clients and other brokers reach this one.
func (k kafka) hosts() (hosts []string) {
	for _, key := range []string{"ADVERTISED_LISTENERS", "ADVERTISED_HOST_NAME", "LISTENERS"} {
		for _, entry := range entries(k.settings[key].value) {
			if _, address, is := strings.Cut(entry, "://"); is {
				entry, _, _ = net.SplitHostPort(address) // a malformed address names no host
			}
			if entry != "" && net.ParseIP(entry) == nil {
				hosts = append(hosts, firstLabel(entry))
			}
		}
	}
	return hosts
}

// hostNumber returns the number at the end of a name such as kafka-2, or "".
func (k kafka) hostNumber() string {
	for _, host := range k.hosts() {
		if n, err := strconv.Atoi(trailingNumber.FindString(host)); err == nil && !addressName.MatchString(host) {
			return strconv.Itoa(n)
		}
	}
	return ""
}

func (k kafka) isOwnHost(host string) bool {
	own := append(k.hosts(), "", "localhost", firstLabel(k.hostname))
	return host == "127.0.0.1" || host == "::1" || slices.Contains(own, firstLabel(host))
}

// splitVoter reads [ID@]HOST:PORT[:DIRECTORY].
func splitVoter(entry string) (id, host string) {
	if before, after, hasID := strings.Cut(entry, "@"); hasID {
		id, entry = before, after
	}
	if host, _, err := net.SplitHostPort(entry); err == nil {
		return id, host
	}
	host, _, _ = strings.Cut(entry, ":")
	return id, host
}

func entries(list string) []string { return strings.Fields(strings.ReplaceAll(list, ",", " ")) }
