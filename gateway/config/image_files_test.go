package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

type mounted map[string]string

const rabbitMQConf, mosquittoConf = "/etc/rabbitmq/rabbitmq.conf", "/mosquitto/config/mosquitto.conf"

// loadMounted loads the configuration of a container that has the given variables and files.
func loadMounted(t *testing.T, variables string, files mounted) (*Config, error) {
	root := t.TempDir()
	for name, text := range files {
		name = filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	c, env := Default(), strings.Fields("POLYLOG_CONTAINER_GUESS=true POLYLOG_KAFKA_LISTEN=:9092 "+variables)
	l := &loader{c: c, rows: c.settings()}
	l.readEnv(polylogOf(env))
	l.readImageEnv(env, root)
	l.check()
	return c, errors.Join(l.errs...)
}

func TestImageLoginsAreFollowedOrRefused(t *testing.T) {
	t.Parallel()
	const sasl, jaas = "KAFKA_LISTENERS=SASL_PLAINTEXT://:9093 ", "KAFKA_OPTS=-Djava.security.auth.login.config=/jaas"
	for _, row := range []struct {
		variables string
		files     mounted
		want      string
	}{
		{"RABBITMQ_DEFAULT_USER=app RABBITMQ_DEFAULT_PASS_FILE=/s", mounted{"/s": "pw\n"}, "app:pw "},
		{"RABBITMQ_USERNAME=app RABBITMQ_PASSWORD_FILE=/s", mounted{"/s": "pw"}, "app:pw "},
		{"RABBITMQ_PASSWORD=pw", nil, "user:pw "},
		{"RABBITMQ_USERNAME=app", nil, "guest:guest "},
		{"PW=pw", mounted{rabbitMQConf: "default_user = app # comment\ndefault_pass = $(PW)"}, "app:pw "},
		{"", mounted{rabbitMQConf: "default_pass = $(PW)"}, "default_pass in " + rabbitMQConf + " is empty"},
		{"", mounted{rabbitMQConf: "default_pass = pw\nload_definitions = /d", "/d": `{"queues":[]}`}, "guest:pw "},
		{"", mounted{rabbitMQConf: "default_pass = pw\nload_definitions = /d", "/d": `{"users":[{}]}`}, "guest:guest "},
		{"RABBITMQ_PASSWORD_FILE=/s", nil, "cannot read RABBITMQ_PASSWORD_FILE"},
		{"RABBITMQ_PASSWORD_FILE=/s", mounted{"/s": "\n"}, "empty file"},
		{`RABBITMQ_PASSWORD_FILE=/s POLYLOG_USERS=[{"name":"own","password":"pw"}]`, nil, "own:pw "},
		{"RABBITMQ_DEFAULT_USER=app RABBITMQ_PASS=pw", nil, "RABBITMQ_PASS is not supported"},
		{"", mounted{mosquittoConf: "include_dir /d", "/d/a.conf": "allow_anonymous false\ninclude_dir /d"}, "mqtt=none"},
		{"", mounted{mosquittoConf: "password_file /p"}, "mqtt=none"},
		{"", mounted{mosquittoConf: "allow_anonymous true"}, "mqtt=auto"},
		{"", mounted{mosquittoConf: "allow_anonymous 1\npassword_file /p"}, "mqtt=auto"},
		{"", mounted{mosquittoConf: "password_file /p\nlistener 1884\nallow_anonymous true"}, "mqtt=auto"},
		{"", mounted{mosquittoConf: "per_listener_settings true\nlistener 1883\npassword_file /p\nlistener 1884\nallow_anonymous true"}, "mqtt=none"},
		{"", mounted{mosquittoConf: "# caf\xe9\rallow_anonymous=false\r"}, "mqtt=none"},
		{"", mounted{mosquittoConf: "listener_allow_anonymous false"}, "mqtt=none"},
		{"", mounted{"/mosquitto/broker.conf": "allow_anonymous false"}, "mqtt=none"},
		{"", mounted{rabbitMQConf: "mqtt.allow_anonymous = false"}, "mqtt=none"},
		{"RABBITMQ_USER=guest RABBITMQ_PASSWORD=guest", nil, "guest:guest "},
		{"RABBITMQ_USER=app RABBITMQ_PASSWORD=pw", nil, "app:pw "},
		{"RABBITMQ_CONFIG_FILE=/etc/rabbitmq/prod", mounted{"/etc/rabbitmq/prod.conf": "default_pass = pw", "/etc/rabbitmq/test.conf": "default_pass = t"}, "guest:pw "},
		{"", mounted{rabbitMQConf: "default_pass = pw", "/etc/rabbitmq/sample.conf": "default_pass = guest"}, "guest:pw "},
		{"RABBITMQ_CONFIG_FILES=/d", mounted{rabbitMQConf: "default_pass = old", "/d/a.conf": "default_pass = pw"}, "guest:pw "},
		{"", mounted{rabbitMQConf: "default_pass = encrypted:abc"}, "is encrypted"},
		{"", mounted{rabbitMQConf: "default_pass = pw", "/etc/rabbitmq/definitions.json": `{"users":[{"name":"app"}]}`}, "guest:pw "},
		{"", mounted{"/etc/rabbitmq/rabbitmq.config": `[{rabbitmq_mqtt, [{default_user, <<"m">>}]}, {rabbit, [{default_pass, <<"pw">>}]}].`}, "guest:pw "},
		{"KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:SASL_PLAINTEXT", nil, "map[9092:true]"},
		{sasl + "KAFKA_CLIENT_USERS=a;b KAFKA_CLIENT_PASSWORDS=1;2", nil, "map[a:1 b:2]"},
		{"", mounted{"/etc/kafka/server.properties": "# a \\\nlisteners: SASL_PLAINTEXT\\://\\:9092\r\n" +
			"listener.name.sasl_plaintext.plain.sasl.jaas.config = Module required \\\r\n  user_a=\"1\";"}, "map[9092:true] map[a:1]"},
		{sasl + "KAFKA_CLIENT_USERS=a,b KAFKA_CLIENT_PASSWORDS=1,2", nil, "map[9093:true] map[a:1 b:2]"},
		{sasl + "KAFKA_CLIENT_USERS=a,b KAFKA_CLIENT_PASSWORDS=1", nil, "different numbers"},
		{sasl + jaas, mounted{"/jaas": "Server { user_z=\"z\"; };\nKafkaServer {\n// user_old=\"x\"\nuser_a=\"1//2\"; };"}, "map[a:1//2]"},
		{sasl + jaas, nil, "KAFKA_LISTENERS requires a login: cannot read"},
		{"KAFKA_LISTENERS=SSL://:9092 KAFKA_SSL_CLIENT_AUTH=required", nil, "map[9092:true]"},
		{"", mounted{"/etc/kafka/server.properties": "listeners=SASL_SSL://:9092,PLAINTEXT://:9093"}, "map[9092:true 9093:false]"},
	} {
		c, err := loadMounted(t, row.variables, row.files)
		u, k := c.Users[0], c.OldImage.Kafka
		got := fmt.Sprintf("%s:%s mqtt=%s %v %v", u.Name, u.Password, c.MQTT.Anonymous, k.Required, k.Passwords)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, row.want) {
			t.Errorf("%s %v: got %q, want %q", row.variables, row.files, got, row.want)
		}
	}
}

func TestImageReportsOnlyIgnoredSettingsThatMatter(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		variables string
		files     mounted
		want      string
	}{
		{"KAFKA_NODE_ID=1 KAFKA_INTER_BROKER_LISTENER_NAME=A KAFKA_DELETE_TOPIC_ENABLE=true KAFKA_LOG_RETENTION_HOURS=168", nil, ""},
		{"KAFKA_LOG_RETENTION_HOURS=1 POLYLOG_RETENTION_TIME=1h", nil, ""},
		{"", mounted{mosquittoConf: "listener 1883\npersistence true", rabbitMQConf: "log.console = true"}, ""},
		{"KAFKA_LOG_RETENTION_HOURS=1", nil, "POLYLOG_RETENTION_TIME"},
		{"KAFKA_LOG_CLEANUP_POLICY=compact", nil, "KAFKA_LOG_CLEANUP_POLICY"},
		{"KAFKA_AUTHORIZER_CLASS_NAME=hidden", nil, "KAFKA_AUTHORIZER_CLASS_NAME"},
		{"KAFKA_LISTENERS=SASL_PLAINTEXT://:9092 KAFKA_CLIENT_USERS=guest KAFKA_CLIENT_PASSWORDS=hidden", nil, `"guest" was not imported`},
		{"RABBITMQ_PASSWORD=hidden", mounted{"/etc/rabbitmq/definitions.json": `{"users":[{"name":"user"}]}`}, `"user" in the definitions`},
		{"", mounted{rabbitMQConf: "default_user = app\nload_definitions = /d", "/d": `{"users":[{"name":"guest"}]}`}, "the user guest of the definitions"},
		{"RABBITMQ_CONFIG_FILE=/r", mounted{"/r.conf": "default_vhost = shop", "/etc/rabbitmq/enabled_plugins": "[rabbitmq_mqtt]."}, ""},
		{"", mounted{rabbitMQConf: "load_definitions = /etc/rabbitmq", "/etc/rabbitmq/a.json": "{}", "/etc/rabbitmq/b.json": "{}"}, ""},
		{"", mounted{rabbitMQConf: "definitions.https.url = hidden"}, "definitions.https.url"},
		{"", mounted{"/etc/rabbitmq/sample.conf": "default_pass = hidden"}, "sample.conf is not applied"},
		{"", mounted{"/etc/rabbitmq/enabled_plugins": "[rabbitmq_management,rabbitmq_stomp]."}, "stomp.listen"},
		{"KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://_{HOSTNAME_COMMAND}:9094", nil, "placeholder"},
		{"RABBITMQ_PASSWORD_FILE=/s", mounted{"/s": "\ufeffhidden\r\n"}, ""},
		{"RABBITMQ_PASSWORD_FILE=/s", mounted{"/s": "hidden \r\n"}, "white space"},
		{"", mounted{"/etc/kafka/log4j.properties": "log4j.rootLogger=INFO"}, ""},
		{"", mounted{"/etc/kafka/server.properties": "log.retention.hours=-1"}, "records expire after 7d"},
		{"KAFKA_CREATE_TOPICS=a:many:1", nil, "a:many:1"},
		{"", mounted{rabbitMQConf: "ssl_options.password = hidden"}, "ssl_options.password"},
		{"", mounted{"/etc/rabbitmq/advanced.config": "[]."}, "advanced.config"},
		{"", mounted{mosquittoConf: "listener 9001\nconnection up\nremote_password hidden"}, "listener 9001, connection up"},
		{"POLYLOG_MQTT_ANONYMOUS=all", mounted{mosquittoConf: "allow_anonymous false"}, "overrides"},
	} {
		c, err := loadMounted(t, row.variables, row.files)
		got := strings.Join(c.OldImage.Ignored, "\n")
		if err != nil || !strings.Contains(got, row.want) || row.want == "" && got != "" || strings.Contains(got, "hidden") {
			t.Errorf("%s %v: got %q and %v, want %q", row.variables, row.files, got, err, row.want)
		}
	}
}

func TestImageKeepsGuestOutWhereRabbitMQDid(t *testing.T) {
	t.Parallel()
	for conf, isKeptOut := range map[string]bool{
		"loopback_users.guest = false":                                   false,
		"loopback_users.guest = true":                                    true,
		"default_user = guest":                                           false,
		"default_user = app":                                             true,
		"auth_backends.1 = ldap\nauth_backends.2 = internal":             false,
		"auth_backends.1.authn = ldap\nauth_backends.1.authz = internal": true,
		"auth_mechanisms.1 = EXTERNAL\nauth_mechanisms.2 = PLAIN":        false,
		"auth_mechanisms.1 = EXTERNAL":                                   true,
		"load_definitions = /d/users.json":                               true,
		"definitions.local.path = /d":                                    true,
		"management.load_definitions = /d/users.json":                    true,
	} {
		c, err := loadMounted(t, "", mounted{rabbitMQConf: conf, "/d/users.json": `{"users":[{"name":"app"}]}`})
		if old := c.OldImage; err != nil || (old.DefinedUsers != nil || old.RabbitMQLogin != "") != isKeptOut {
			t.Errorf("%q: got %+v and %v", conf, old, err)
		}
	}
}
