package server

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/gateway/config"
)

// elsewhere are the keys that do not act through the plan, with the test that shows that they act.
var elsewhere = map[string]string{
	"oauth.keys": "TestTokenLogsInWithKeysFromAFile",
	"log.level":  "TestLogIsWrittenAsConfigured", "log.format": "TestLogIsWrittenAsConfigured",
	"definitions":         "TestDefinitionsAreLoadedAtTheStart",
	"cluster.serve_alone": "TestMistakeOfServingADirectoryAlone",
	"cluster.secret_file": "TestNodesThatShareASecretFileGetOneRandomSecret", "tier.secret_key_file": "TestTheShippedTrialOfTieredStorageIsConfiguredRightly",
	"http.secret":    "TestManualRestoresASingleNode",
	"users":          "TestUsersOfTheFileHaveTagsAndPermissions",
	"schemas.listen": "TestRegistryServesFranzGo", "schemas.listen_tls": "TestRegistryServesHTTPS",
	"problems.accept": "TestAcceptedProblemIsNeitherShownNorAlerted",
	"roles":           "TestRolesOfTwoIssuersApplyInEveryProtocol", "oauth.issuers": "TestRolesOfTwoIssuersApplyInEveryProtocol",
	"logins.ldap.user_dn": "TestWaysToReachTheDirectory", // it excludes user_filter
	"remotes":             "TestOnlyListedRemotesAreDialled",
	"vhosts":              "TestKafkaClientsLogInAndGetWhatTheirACLsAllow",
}

// others are values that are not the defaults.
var others = settings{
	"data": "/elsewhere", "node": "other", "sync.policy": "os", "sync.interval": "1s", "sync.deliver_early": "all",
	"storage.segment_bytes": "1MiB", "storage.checkpoint_bytes": "2MiB",
	"storage.disk_timeout": "78s", "storage.clean_rate": "0", "storage.open_files": "17", "storage.free_min": "3MiB", "storage.scrub_rate": "0", "storage.erase_after": "79h",
	"amqp.listen": ":1", "amqp.connections": "11", "amqp.frame_max": "8KiB", "amqp.channel_max": "12", "amqp.heartbeat": "0s", "amqp.message_max": "3MiB",
	"amqp.publish_buffer": "65KiB", "amqp.delivery_buffer": "66KiB", "amqp.unacked_max": "13", "amqp.handshake_timeout": "2s", "amqp.write_timeout": "3s", "amqp.close_timeout": "4s",
	"amqp.v1":      "false",
	"kafka.listen": ":2", "kafka.advertise": "there:3", "kafka.node_id": "14", "kafka.connections": "15", "kafka.auto_create_topics": "false", "kafka.partitions": "16",
	"kafka.request_max": "17MiB", "kafka.other_request_max": "18MiB", "kafka.response_max": "19MiB", "kafka.message_max": "20KiB", "kafka.in_flight": "21",
	"kafka.connection_memory": "22MiB", "kafka.decoding_memory": "23MiB", "kafka.fetch_sessions": "24", "kafka.idle_timeout": "0s", "kafka.stall_timeout": "25s", "kafka.producer_retention": "2m",
	"kafka.producer_batches":        "35",
	"kafka.transaction_timeout_max": "76s", "kafka.transactional_id_retention": "77m",
	"http.listen": ":4", "http.pprof": "true", "limits.connections": "26", "queue.requeue": "tail",
	"queue.consumer_timeout_action": "close",
	"queue.counter_headers":         "always",
	"undelivered.time":              "1h",
	"undelivered.bytes":             "1MiB",
	"queue.ack_policy":              "until-read",
	"group.session_timeout_min":     "27ms", "group.session_timeout_max": "28m", "group.initial_delay": "0s", "group.discovery_time": "0s", "group.replay_window": "0s", "group.groups_max": "36", "group.members_max": "29", "group.metadata_max": "30B",
	"group.heartbeat_interval": "41ms", "group.session_timeout": "42s",
	"group.offsets_retention": "0s", "retention.time": "0s", "retention.bytes": "31KiB", "retention.tombstones": "32s", "retention.interval": "33s", "shutdown.timeout": "34s",
	"cluster.listen": "127.0.0.1:5", "cluster.advertise": "there:6", "cluster.seeds": "there:7,there:8", "cluster.name": "other", "cluster.secret": "other", "cluster.nats": "nats://there:9",
	"cluster.replicas": "5", "cluster.stream_bytes": "65MiB", "cluster.backlog_bytes": "2MiB", "cluster.gone_after": "35s", "cluster.bodies": "false",
	"mqtt.listen": ":10", "mqtt.anonymous": "all", "mqtt.connections": "40", "mqtt.partitions": "41", "mqtt.packet_max": "42KiB", "mqtt.receive_max": "43",
	"mqtt.in_flight": "44", "mqtt.subscriptions_max": "45", "mqtt.qos0_backlog": "46", "mqtt.keep_alive_max": "47s", "mqtt.session_expiry_max": "48s",
	"mqtt.connect_timeout": "49s", "mqtt.write_timeout": "50s", "mqtt.sessions_max": "61", "mqtt.retained_max": "62", "mqtt.denied_filters": "#",
	"mqtt.backlog_time": "71s", "mqtt.backlog_bytes": "72MiB", "mqtt.backlog_records": "73", "mqtt.rules": "[{filter: a, topic: b}]",
	"limits.memory": "152MiB", "limits.stall_timeout": "53s",
	"websocket.listen": ":11", "websocket.origins": "*", "websocket.connections": "51",
	"stomp.listen": ":18", "stomp.listen_tls": ":19", "stomp.websocket": ":20", "stomp.websocket_tls": ":21", "stomp.anonymous": "none",
	"amqp.listen_tls": ":12", "kafka.listen_tls": ":13", "mqtt.listen_tls": ":14", "websocket.listen_tls": ":15", "http.listen_tls": ":16",
	"tls.cert": "a", "tls.key": "b", "tls.client_ca": "c", "tls.crl": "p", "tls.require_client_cert": "true", "tls.name_from": "uri", "tls.handshake_timeout": "74s",
	"oauth.issuer": "g", "oauth.audience": "h", "oauth.jwks_url": "https://i.invalid", "oauth.ca": "j", "oauth.name_claim": "k", "oauth.scope_claim": "l",
	"logins.recheck": "1m", "logins.timeout": "1s", "logins.ca": "a", "logins.cert": "b", "logins.key": "c", "logins.allow_plaintext": "true",
	"logins.ldap.urls": "ldaps://i.invalid", "logins.ldap.start_tls": "true", "logins.ldap.bind_dn": "d", "logins.ldap.bind_password_file": "e",
	"logins.ldap.base": "f", "logins.ldap.user_filter": "g", "logins.ldap.group_filter": "h", "logins.http.method": "get", "logins.http.certificates": "true",
	"logins.http.user": "https://i.invalid", "logins.http.vhost": "https://i.invalid", "logins.http.resource": "https://i.invalid", "logins.http.topic": "none",
	"oauth.client_id": "ui", "oauth.client_scopes": "openid", "oauth.client_parameters": "a=b",
	"oauth.audience_claim": "m", "oauth.scope_prefix": "n", "oauth.jwks_token_file": "o", "oauth.local_users": "true",
	"cluster.tls": "false", "cluster.tls_ca": "d", "cluster.tls_cert": "e", "cluster.tls_key": "f", "kafka.advertise_tls": "there:17",
	"kafka.anonymous": "none", "kafka.vhosts": "other", "kafka.login_timeout": "75s",
	"tier.url": "bucket", "tier.default": "true", "tier.local_time": "81s", "tier.object_min": "82B", "tier.cache": "83MiB", "tier.keep": "84s",
	"tier.endpoint": "http://127.0.0.1:85", "tier.region": "here", "tier.access_key": "id", "tier.secret_key": "key", "tier.credentials": "instance",
	"tier.snapshot_interval": "86s", "tier.addressing": "path", "tier.direct_min": "87KiB", "tier.direct_linger": "88ms",
	"tier.ignore_adoption": "true", "restore.publish_delay": "89s", "restore.reconnect_window": "90s", "restore.offset_gap": "91",
	"storage.pinned_revision": "10", "container.guess": "true", "proxy.from": "10.0.0.1",
}

// A key that nobody hands on would be a promise that nothing keeps.
func TestEveryKeyReachesTheCode(t *testing.T) {
	t.Parallel()
	planOf := func(overrides ...config.Override) string {
		// These keys are needed by others.
		var needed []config.Override
		for _, key := range []string{"tls.cert", "tls.key", "tls.client_ca", "cluster.tls_ca", "cluster.tls_cert", "cluster.tls_key", "oauth.audience"} {
			needed = append(needed, config.Override{Key: key, Value: "file", From: "test"})
		}
		needed = append(needed, config.Override{Key: "kafka.listen_tls", Value: ":9093", From: "test"})
		needed = append(needed, config.Override{Key: "oauth.issuer", Value: "https://issuer.invalid", From: "test"})
		needed = append(needed, config.Override{Key: "oauth.jwks_url", Value: "https://issuer.invalid", From: "test"})
		needed = append(needed, config.Override{Key: "logins.ldap.urls", Value: "ldaps://directory.invalid", From: "test"})
		for _, key := range []string{
			"cert", "key", "ldap.base", "ldap.user_filter", "ldap.bind_dn", "ldap.bind_password_file", "http.user", "http.vhost", "http.resource", "http.topic",
		} {
			needed = append(needed, config.Override{Key: "logins." + key, Value: "https://service.invalid", From: "test"})
		}
		c, err := config.Load("", nil, append(needed, overrides...))
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprintf("%+v", *newPlan(c))
	}
	usual := planOf()
	for _, row := range config.Table() {
		if elsewhere[row.Key] != "" {
			continue
		}
		value, has := others[row.Key]
		if !has {
			t.Errorf("this test has no value for %s", row.Key)
			continue
		}
		overrides := []config.Override{{Key: row.Key, Value: value, From: "test"}}
		if row.Key == "cluster.listen" || row.Key == "cluster.nats" { // which make others necessary
			for key, v := range map[string]string{"node": "polylog", "cluster.seeds": "a:1,b:1", "cluster.secret": "s"} {
				overrides = append(overrides, config.Override{Key: key, Value: v, From: "test"})
			}
		}
		if planOf(overrides...) == usual {
			t.Errorf("%s is %s and nothing is different", row.Key, value)
		}
	}
}

// Neither may a bound exist that no key reaches.
func TestEveryBoundOfTheCodeHasAKey(t *testing.T) {
	t.Parallel()
	p := newPlan(config.Default())
	for name, options := range map[string]any{
		"logstore": p.store, "topic": p.topics, "group": p.groups, "producers": p.producers, "transactions": p.txns, "kafka": p.kafka.Limits, "amqp": p.amqp.Limits, "cluster": p.cluster,
		"mqtt": p.mqtt.Limits, "sessions": p.sessions.Limits,
	} {
		v := reflect.ValueOf(options)
		for i := range v.NumField() {
			f := v.Type().Field(i)
			if k := f.Type.Kind(); f.IsExported() && (k == reflect.Int || k == reflect.Int64) && v.Field(i).IsZero() {
				t.Errorf("%s: nothing sets %s", name, f.Name)
			}
		}
	}
}

func TestLogIsWrittenAsConfigured(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		log           config.Log
		isJSON, debug bool
	}{
		{config.Log{Level: "info", Format: "auto"}, true, false}, // a buffer is no terminal
		{config.Log{Level: "debug", Format: "json"}, true, true},
		{config.Log{Level: "info", Format: "console"}, false, false},
	} {
		var b bytes.Buffer
		log, err := NewLogger(c.log, &b)
		if err != nil {
			t.Fatal(err)
		}
		log.Debug("detail")
		log.Named("part").Warn("look")
		lines := strings.Split(strings.TrimSpace(b.String()), "\n")
		if got := strings.Contains(b.String(), "detail"); got != c.debug {
			t.Errorf("%v: a line of level debug is there: %t", c.log, got)
		}
		last := lines[len(lines)-1]
		var fields map[string]any
		isJSON := json.Unmarshal([]byte(last), &fields) == nil
		if isJSON != c.isJSON || isJSON && (fields["level"] != "warn" || fields["msg"] != "look" || fields["logger"] != "part") || !isJSON && !strings.Contains(last, "WARN\tpart\tlook") {
			t.Errorf("%v: a line is %q", c.log, last)
		}
	}
}
