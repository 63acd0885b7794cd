package oldpeers

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"
)

// find takes variables that are separated by spaces, and perhaps a file's path and text.
func find(variables string, file ...string) Finding {
	root := fstest.MapFS{}
	if len(file) > 0 {
		root[file[0][1:]] = &fstest.MapFile{Data: []byte(file[1])}
	}
	return Find(strings.Fields(variables), root)
}

func TestSettingsThatNameOtherBrokersAreFound(t *testing.T) {
	const conf = "/etc/rabbitmq/rabbitmq.conf"
	for _, c := range []struct {
		names, variables string
		file             []string
	}{
		{"KAFKA_CONTROLLER_QUORUM_VOTERS", "KAFKA_NODE_ID=1 KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9093,2@b:9093,3@c:9093", nil},
		{"KAFKA_CFG_CONTROLLER_QUORUM_VOTERS", "KAFKA_CFG_NODE_ID=0 KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@a:9093,1@b:9093", nil},
		{"BOOTSTRAP_SERVERS", "KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=a:9093,b:9093", nil},
		{"INITIAL_CONTROLLERS", "KAFKA_INITIAL_CONTROLLERS=0@a:9093:x,1@b:9093:y", nil},
		{"REPLICATION_FACTOR", "KAFKA_BROKER_ID=1 KAFKA_ZOOKEEPER_CONNECT=zk:2181 KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=3", nil},
		{"MIN_INSYNC", "KAFKA_CFG_MIN_INSYNC_REPLICAS=2", nil},
		{"BROKER_ID_COMMAND", "KAFKA_ZOOKEEPER_CONNECT=zk:2181 KAFKA_BROKER_ID_COMMAND=hostname", nil},
		{"default.replication.factor in /mnt", "", []string{"/mnt/shared/config/server.properties", "default.replication.factor = 3\n"}},
		{"classic_config.nodes in " + conf, "HOSTNAME=a", []string{conf,
			"cluster_formation.classic_config.nodes.1 = rabbit@a\ncluster_formation.classic_config.nodes.2 = rabbit@b\n"}},
		{"peer_discovery_backend", "", []string{"/etc/rabbitmq/conf.d/20.conf", "cluster_formation.peer_discovery_backend = dns"}},
		{"/config/r.conf", "RABBITMQ_CONFIG_FILE=/config/r", []string{"/config/r.conf", "cluster_formation.peer_discovery_backend = k8s"}},
		{"cluster_nodes", "HOSTNAME=a", []string{"/etc/rabbitmq/advanced.config", "[{rabbit, [{cluster_nodes, {['rabbit@a',\n 'rabbit@b'], disc}}]}]."}},
		{"ERL_ARGS", "HOSTNAME=a RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=cluster_nodes'{[rabbit@b],disc}'", nil},
		{"RABBITMQ_CLUSTER_NODE_NAME", "RABBITMQ_NODE_NAME=rabbit@disc1 RABBITMQ_CLUSTER_NODE_NAME=rabbit@stats", nil},
		{"RABBITMQ_NODE_TYPE", "RABBITMQ_NODE_TYPE=queue-ram", nil},
		{"AUTOCLUSTER_TYPE", "AUTOCLUSTER_TYPE=consul", nil},
		{"CLUSTER_WITH", "HOSTNAME=rabbit2 CLUSTER_WITH=rabbit1 KAFKA_ZOOKEEPER_CONNECT=zk", nil},
	} {
		if got := find(c.variables, c.file...); !strings.Contains(got.Several, c.names) {
			t.Errorf("%s %q: found %+v, want several brokers because of %s", c.variables, c.file, got, c.names)
		}
	}
}

func TestASingleBrokerPasses(t *testing.T) {
	for _, c := range []struct {
		doubt, variables string
		file             []string
	}{
		{"", "KAFKA_NODE_ID=7 KAFKA_PROCESS_ROLES=broker,controller KAFKA_CONTROLLER_QUORUM_VOTERS=7@kafka:9093 KAFKA_DEFAULT_REPLICATION_FACTOR=1", nil},
		{"", "KAFKA_NODE_ID=5 KAFKA_PROCESS_ROLES=broker,controller KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=localhost:9093", nil},
		{"", "KAFKA_NODE_ID=9 KAFKA_PROCESS_ROLES=controller KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=controller:9093", nil},
		{"KAFKA_CONTROLLER_QUORUM_VOTERS", "KAFKA_NODE_ID=2 KAFKA_PROCESS_ROLES=broker KAFKA_CONTROLLER_QUORUM_VOTERS=1@controller:9093", nil},
		{"KAFKA_ZOOKEEPER_CONNECT", "KAFKA_BROKER_ID=1 KAFKA_ZOOKEEPER_CONNECT=z1:2181,z2:2181 KAFKA_ADVERTISED_LISTENERS=A://kafka1:9092", nil},
		{"KAFKA_ZOOKEEPER_CONNECT", "KAFKA_BROKER_ID=0 KAFKA_ZOOKEEPER_CONNECT=zk:2181 KAFKA_ADVERTISED_LISTENERS=A://10.0.0.2:9092", nil},
		{"KAFKA_ZOOKEEPER_CONNECT", "KAFKA_ZOOKEEPER_CONNECT=zk:2181 KAFKA_ADVERTISED_HOST_NAME=ip-10-0-0-12", nil},
		{"", "KAFKA_REPLICATION_FACTOR=3", nil},
		{"KAFKA_ZOOKEEPER_CONNECT", "KAFKA_BROKER_ID=1001 KAFKA_ZOOKEEPER_CONNECT=zk:2181", nil},
		{"KAFKA_CFG_ZOOKEEPER_CONNECT", "KAFKA_CFG_ZOOKEEPER_CONNECT=zookeeper:2181", nil},
		{"RABBITMQ_ERLANG_COOKIE", "RABBITMQ_ERLANG_COOKIE=x RABBITMQ_NODE_TYPE=stats", nil},
		{"", "HOSTNAME=a", []string{"/etc/rabbitmq/rabbitmq.conf", "cluster_formation.peer_discovery_backend = classic_config\n" +
			"cluster_formation.classic_config.nodes.1 = rabbit@a\n# cluster_formation.classic_config.nodes.2 = rabbit@b\n"}},
		{"", "", []string{"/etc/rabbitmq/rabbitmq.config", "%% {cluster_nodes, {['rabbit@b'], disc}},\n"}},
	} {
		if got := find(c.variables, c.file...); got != (Finding{Doubt: c.doubt}) {
			t.Errorf("%s %q: found %+v, want only a doubt about %q", c.variables, c.file, got, c.doubt)
		}
	}
}

// Each service sees only its own variables, in which # stands for its number.
func TestAtMostOneOfTheBrokersThatShareAServicePasses(t *testing.T) {
	const named = " KAFKA_ADVERTISED_LISTENERS=IN://kafka-#:9092,OUT://localhost:1909#"
	for _, c := range []struct {
		first     int
		variables string
	}{
		{1, "KAFKA_BROKER_ID=# KAFKA_ZOOKEEPER_CONNECT=zk:2181"},
		{1001, "KAFKA_BROKER_ID=# KAFKA_ZOOKEEPER_CONNECT=zk:2181"},
		{1, "BROKER_ID=# ZOOKEEPER_CONNECT=zk:2181"},
		{0, "KAFKA_CFG_BROKER_ID=# KAFKA_CFG_ZOOKEEPER_CONNECT=zk:2181" + named},
		{0, "KAFKA_ZOOKEEPER_CONNECT=zk:2181" + named},
		{2, "KAFKA_NODE_ID=# KAFKA_PROCESS_ROLES=broker KAFKA_CONTROLLER_QUORUM_VOTERS=1@controller:9093"},
		{1, "KAFKA_NODE_ID=# KAFKA_PROCESS_ROLES=broker KAFKA_CONTROLLER_QUORUM_VOTERS=100@controller:9093"},
		{1, "KAFKA_NODE_ID=# KAFKA_PROCESS_ROLES=broker KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=controller:9093" + named},
		{1, "KAFKA_NODE_ID=# KAFKA_CONTROLLER_QUORUM_VOTERS=1@kafka-1:9093" + named},
		{1, "KAFKA_NODE_ID=# KAFKA_PROCESS_ROLES=broker,controller KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=kafka-1:9093" + named},
	} {
		var passed []int
		for n := c.first; n < c.first+3; n++ {
			if find(strings.ReplaceAll(c.variables, "#", fmt.Sprint(n))).Several == "" {
				passed = append(passed, n)
			}
		}
		if len(passed) > 1 {
			t.Errorf("%s: the brokers %v pass", c.variables, passed)
		}
	}
}
