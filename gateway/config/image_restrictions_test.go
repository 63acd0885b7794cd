package config

import (
	"fmt"
	"strings"
	"testing"
)

const advancedConfig = "/etc/rabbitmq/advanced.config"

func TestImageClosesAccessForWhatItDoesNotUnderstand(t *testing.T) {
	t.Parallel()
	const open = "listener 1883\nallow_anonymous true\n"
	for _, row := range []struct {
		variables string
		files     mounted
		place     string // "" if nothing closes
	}{
		{"", mounted{rabbitMQConf: "loopback_users.guest = false\nloopback_users = none\nconsumer_timeout = 5\nssl_handshake_timeout = 1"}, ""},
		{"", mounted{rabbitMQConf: "auth_backends.1 = internal\nauth_mechanisms.1 = EXTERNAL\nauth_mechanisms.2 = PLAIN\nmqtt.default_user = guest"}, ""},
		{"", mounted{rabbitMQConf: "# comment\nloopback_users.guest true"}, "unreadable line 2"},
		{"", mounted{rabbitMQConf: "listeners.tcp ="}, "unreadable line 1"},
		{"", mounted{advancedConfig: "% comment\r[{rabbit, [{ssl_options, []}]}].\r"}, "ssl_options in line 2"},
		{"", mounted{rabbitMQConf: "\nauth_backends.1 = ldap"}, "auth_backends.1 in line 2"},
		{"", mounted{rabbitMQConf: "auth_mechanisms.1 = AMQPLAIN"}, "auth_mechanisms.1 in line 1"},
		{"", mounted{rabbitMQConf: "anonymous_login_user = none"}, "anonymous_login_user in line 1"},
		{"", mounted{rabbitMQConf: "listeners.ssl.default = 5671"}, "listeners.ssl.default"},
		{"", mounted{rabbitMQConf: "default_permissions.read = ^$"}, "default_permissions.read in line 1"},
		{"", mounted{rabbitMQConf: "default_user_tags.administrator = false"}, "default_user_tags.administrator"},
		{"", mounted{rabbitMQConf: "definitions.import_backend = https"}, "definitions.import_backend"},
		{"POLYLOG_USERS=[{\"name\":\"a\",\"password\":\"b\"}]", mounted{rabbitMQConf: "include missing"}, "unreadable line 1"},
		{"", mounted{advancedConfig: "[{rabbit, [{loopback_users, []}, % {auth_backends, [x]}\n{dir, \"/ssl\"}]},\n" +
			`{rabbitmq_mqtt, [{allow_anonymous, true}, {default_user, <<"guest">>}, {ssl_listeners, []}]}].`}, ""},
		{"", mounted{advancedConfig: "[{rabbit,\n[{auth_backends, [{rabbit_auth_backend_internal, x}]}]}]."}, "auth_backends.1 in line 2"},
		{"", mounted{advancedConfig: `[{rabbit, [{default_pass, {encrypted, <<"x">>}}]}].`}, "default_pass"},
		{"", mounted{advancedConfig: `[{rabbitmq_mqtt, [{allow_anonymous, false}]}].`}, "allow_anonymous"},
		{"", mounted{"/etc/rabbitmq/rabbitmq-env.conf": "NODENAME=a\nCONFIG_FILE=/other"}, "CONFIG_FILE in line 2"},
		{"RABBITMQ_USE_SSL=false RABBITMQ_PASS=guest RABBITMQ_SECURE_PASSWORD=yes RABBITMQ_PLUGINS=x", nil, ""},
		{"RABBITMQ_DEFAULT_PASS=a RABBITMQ_LOGIN=app RABBITMQ_PASSWORD=a RABBITMQ_MANAGEMENT_ALLOW_WEB_ACCESS=true", nil, ""},
		{"RABBITMQ_ENABLE_LDAP=yes", nil, "RABBITMQ_ENABLE_LDAP"},
		{"RABBITMQ_PASS=hidden", nil, "RABBITMQ_PASS"},
		{"RABBITMQ_CONFIG_FILE=/missing", nil, "RABBITMQ_CONFIG_FILE"},
		{"KAFKA_LISTENERS=PLAINTEXT://:9092,SSL://:9093 KAFKA_SSL_KEYSTORE_LOCATION=/k KAFKA_SECURITY_PROTOCOL=PLAINTEXT", nil, ""},
		{"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:PLAINTEXT KAFKA_SECURITY_INTER_BROKER_PROTOCOL=PLAINTEXT", nil, ""},
		{"KAFKA_LISTENERS=PLAINTEXT://:9092 KAFKA_AUTHORIZER_CLASS_NAME=a", nil, "KAFKA_AUTHORIZER_CLASS_NAME"},
		{"KAFKA_LISTENERS=PLAINTEXT://:9092 KAFKA_MAX_CONNECTIONS_PER_IP=0", nil, "KAFKA_MAX_CONNECTIONS_PER_IP"},
		{"KAFKA_LISTENERS=PLAINTEXT://:9092 KAFKA_MAX_CONNECTIONS_PER_IP=9", mounted{rabbitMQConf: "connection_max = 9"}, ""},
		{"", mounted{"/etc/kafka/server.properties": "max.connections.per.ip=0"}, "max.connections.per.ip"},
		{"", mounted{rabbitMQConf: "default_limits.vhosts.1.max_connections = 0"}, "max_connections in line 1"},
		{"KAFKA_LISTENERS=SSL://:9093", nil, "no PLAINTEXT listener"},
		{"KAFKA_CLIENT_PASSWORDS=hidden", nil, "KAFKA_CLIENT_PASSWORDS"},
		{"", mounted{"/etc/kafka/server.properties": "authorizer.class.name=a"}, "authorizer.class.name"},
		{"", mounted{mosquittoConf: open + "max_keepalive 5\nallow_zero_length_clientid true\nconnection up\nbridge_cafile /ca"}, ""},
		{"", mounted{mosquittoConf: open + "plugin /usr/lib/mosquitto_persist_sqlite.so\nplugin_opt_sync off"}, ""},
		{"", mounted{mosquittoConf: open + "plugin /usr/lib/mosquitto_dynamic_security.so"}, "plugin in line 3"},
		{"", mounted{mosquittoConf: open + "acl_file"}, "unreadable line 3"},
		{"", mounted{mosquittoConf: open + "include_dir /missing"}, "include_dir in line 3"},
		{"", mounted{mosquittoConf: "persistence true"}, "no listener"},
	} {
		c, err := loadMounted(t, row.variables, row.files)
		got := strings.Join(c.OldImage.Ignored, "\n")
		if err != nil || c.OldImage.IsRestricted != (row.place != "") || !strings.Contains(got, row.place) || strings.Contains(got, "hidden") {
			t.Errorf("%s %v: restricted is %t, with %q and %v; want %q", row.variables, row.files, c.OldImage.IsRestricted, got, err, row.place)
		}
	}
}

func TestImageKeepsPortsWithTLSFromOtherMachines(t *testing.T) {
	t.Parallel()
	const amqp, kafka, mqtt, http = "127.0.0.1:5672", "127.0.0.1:9092", "127.0.0.1:1883", "127.0.0.1:15672"
	for _, row := range []struct {
		variables string
		files     mounted
		want      string
	}{
		{"", mounted{rabbitMQConf: "listeners.ssl.default = 5671\nmanagement.ssl.port = 15671\nmanagement.tcp.port = 15672"}, ""},
		{"", mounted{rabbitMQConf: "listeners.tcp = none"}, amqp},
		{"POLYLOG_AMQP_LISTEN=:5672", mounted{rabbitMQConf: "listeners.tcp = none"}, ""},
		{"", mounted{rabbitMQConf: "listeners.tcp.default = 5673\nlisteners.ssl.default = 5672"}, amqp},
		{"", mounted{rabbitMQConf: "listeners.tcp.a = 127.0.0.1:5672\nlisteners.tcp.b = ::1:5672"}, amqp},
		{"", mounted{rabbitMQConf: "management.ssl.port = 15671"}, http},
		{"", mounted{rabbitMQConf: "mqtt.listeners.ssl.default = 1883"}, mqtt},
		{"", mounted{advancedConfig: `[{rabbit, [{tcp_listeners, [{"127.0.0.1", 5672}]}]}].`}, amqp},
		{"", mounted{advancedConfig: `[{rabbitmq_management, [{listener, [{ssl, true}]}]}].`}, http},
		{"", mounted{advancedConfig: `[{rabbitmq_management, [{tcp_config, [{port, 15672}, {ip, "127.0.0.1"}]}]}].`}, http},
		{"", mounted{advancedConfig: `[{rabbitmq_mqtt, [{tcp_listeners, [{"127.0.0.1", 1883}]}]}].`}, mqtt},
		{"", mounted{advancedConfig: `[{rabbitmq_mqtt, [{tcp_listeners, [1883]}]}, {rabbitmq_management, [{tcp_config, [{ip, "0.0.0.0"}]}]}].`}, ""},
		{"", mounted{advancedConfig: `[{rabbit, [{tcp_listeners, [{{127,0,0,1}, 5672}]}]}].`}, amqp},
		{"RABBITMQ_NODE_IP_ADDRESS=127.0.0.1", nil, amqp},
		{"", mounted{"/etc/rabbitmq/rabbitmq-env.conf": "NODE_IP_ADDRESS=127.0.0.1"}, amqp},
		{"", mounted{rabbitMQConf: "connection_max = 0"}, amqp},
		{"", mounted{mosquittoConf: "per_listener_settings true\nlistener 1883\nlistener 1884 127.0.0.1\npassword_file /p"}, mqtt},
		{"", mounted{mosquittoConf: "per_listener_settings true\nlistener 1883\npassword_file /p\nlistener 1884"}, ""},
		{"", mounted{mosquittoConf: "listener 1883\nlistener 1884\npassword_file /p"}, ""},
		{"KAFKA_LISTENERS=SASL_SSL://:9092", nil, kafka},
		{"", mounted{"/etc/kafka/server.properties": "listeners=SSL://:9092,PLAINTEXT://:9093"}, kafka},
		{"", mounted{mosquittoConf: "listener 1883\nlistener 8883\ncertfile /c"}, ""},
		{"", mounted{mosquittoConf: "listener 1883\ncertfile /c\nlistener 1884"}, mqtt},
		{"", mounted{mosquittoConf: "listener 8883\npsk_hint a"}, mqtt},
		{"", mounted{mosquittoConf: "listener 1883 localhost"}, mqtt},
		{"POLYLOG_MQTT_LISTEN=0.0.0.0:1883", mounted{mosquittoConf: "listener 1883 localhost"}, ""},
	} {
		c, err := loadMounted(t, "POLYLOG_MQTT_LISTEN=:1883 POLYLOG_HTTP_LISTEN=:15672 "+row.variables, row.files)
		var confined []string
		for _, address := range []string{c.AMQP.Listen, c.Kafka.Listen, c.MQTT.Listen, c.HTTP.Listen} {
			if strings.HasPrefix(address, "127.") {
				confined = append(confined, address)
			}
		}
		isReported := strings.Contains(fmt.Sprint(c.OldImage.Ignored), "serves only the container")
		if err != nil || strings.Join(confined, " ") != row.want || isReported != (row.want != "") {
			t.Errorf("%s %v: got %q, %q and %v, want %q", row.variables, row.files, confined, c.OldImage.Ignored, err, row.want)
		}
	}
}

func TestImageCreatesTheDefaultUserAsRabbitMQDoes(t *testing.T) {
	t.Parallel()
	const app, variables = "default_user = app\ndefault_pass = pw\n", "RABBITMQ_DEFAULT_USER=app RABBITMQ_DEFAULT_PASS=pw"
	for _, row := range []struct {
		variables string
		files     mounted
		want      string
	}{
		{"", mounted{rabbitMQConf: "include d/*.inc # users", "/etc/rabbitmq/d/a.inc": "include ../rabbitmq.conf\n" + app}, "app:pw [administrator] [*] [] local=false"},
		{"", mounted{rabbitMQConf: "include d/*.inc\n" + app}, "app:pw "},
		{"", mounted{rabbitMQConf: "\ninclude users.inc"}, "line 2 of " + rabbitMQConf + " includes a file that cannot be read"},
		{"", mounted{rabbitMQConf: "default_pass = $(<pw) # secret", "/etc/rabbitmq/pw": "a#b\n"}, "guest:a#b "},
		{"", mounted{rabbitMQConf: "default_pass = $(< /run/pw)", "/run/pw": "first\n"}, "guest:first "},
		{"", mounted{rabbitMQConf: "default_pass = '$(<  pw)'", "/etc/rabbitmq/pw": "first"}, "guest:first "},
		{"", mounted{rabbitMQConf: "default_pass = $(</pw)"}, "line 1 of " + rabbitMQConf + " refers to a file that cannot be read"},
		{"", mounted{rabbitMQConf: "default_pass = x$(UNSET)"}, "not set (line 1)"},
		{"", mounted{rabbitMQConf: "default_user = app\ndefault_pass = $(default_user)1"}, "app:app1 "},
		{"", mounted{rabbitMQConf: app + "default_user_tags.management = true"}, "app:pw [management] [] [{/ .* .* .*}]"},
		{"", mounted{rabbitMQConf: "default_pass = pw\ndefault_user_tags.administrator = false"}, "guest:pw [] []"},
		{variables, mounted{rabbitMQConf: "default_vhost = shop\ndefault_permissions.write = ^a"}, "[{shop .* ^a .*}]"},
		{variables, mounted{advancedConfig: `[{rabbit, [{default_permissions, [<<"a">>, <<"[b],">>, <<"c\\.">>]}]}].`}, `[{/ a [b], c\.}]`},
		{variables, mounted{rabbitMQConf: "loopback_users.app = True"}, "local=true"},
		{variables, mounted{rabbitMQConf: "auth_backends.1.authn = internal\nauth_backends.1.authz = ldap"}, "local=true"},
		{variables, mounted{rabbitMQConf: "auth_backends.1 = ldap\nauth_backends.2 = internal"}, "local=false"},
		{"", mounted{rabbitMQConf: "default_pass = pw", "/proc/self/mountinfo": "1 2 0:3 /conf /etc/rabbitmq ro"}, "local=true"},
		{"", mounted{rabbitMQConf: "default_pass = pw\nloopback_users = none", "/proc/self/mountinfo": "1 2 0:3 /conf /etc/rabbitmq ro"}, "local=false"},
		{variables, mounted{rabbitMQConf: "load_definitions = /d", "/d": `{"users":[{"name":"app"}]}`}, "yields=true"},
		{variables, mounted{rabbitMQConf: "load_definitions = /d", "/d": `{"users":[{"name":"other"}]}`}, "absent=true"},
		{"", mounted{rabbitMQConf: app + "management.load_definitions = /d", "/d": `{"users":[{"name":"other"}]}`}, "guest:guest "},
		{"", mounted{rabbitMQConf: "load_definitions = /d\nauth_mechanisms.1 = EXTERNAL", "/d": `{"users":[{"name":"b"},{"name":"a"}]}`}, "[a b]"},
	} {
		c, err := loadMounted(t, row.variables, row.files)
		u, old := c.Users[0], c.OldImage
		got := fmt.Sprintf("%s:%s %v %v %v local=%t yields=%t absent=%t %v", u.Name, u.Password, u.Tags, u.Vhosts, u.Permissions, u.LoopbackOnly,
			old.YieldsToDefinitions, old.DefaultUserIsLocal, old.LocalUsers)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, row.want) {
			t.Errorf("%s %v: got %q, want %q", row.variables, row.files, got, row.want)
		}
	}
}

func TestImageReadsTheFilesOfMosquittosPlugins(t *testing.T) {
	t.Parallel()
	for _, conf := range []string{
		"listener 1883\nplugin /usr/lib/mosquitto_password_file.so\nplugin_opt_password_file /p\nplugin /usr/lib/mosquitto_acl_file.so\nplugin_opt_acl_file /a",
		"plugin_load p /usr/lib/mosquitto_password_file.so\nplugin_opt_password_file /p\nacl_file /a\nlistener 1883\nplugin_use p",
	} {
		c, err := loadMounted(t, "", mounted{mosquittoConf: conf, "/p": "passwords", "/a": "rules"})
		m := c.OldImage.Mosquitto
		if err != nil || m.Passwords.Err != nil || string(m.Passwords.Text)+string(m.ACL.Text) != "passwordsrules" ||
			c.MQTT.Anonymous != "none" || c.OldImage.Ignored != nil {
			t.Errorf("%q gives %+v and %v", conf, c.OldImage, err)
		}
	}
}

func TestImageRequiresANameIfMosquittoUsedItAsTheClientID(t *testing.T) {
	t.Parallel()
	c, err := loadMounted(t, "", mounted{mosquittoConf: "listener 1883\nallow_anonymous true\nuse_username_as_clientid true"})
	if err != nil || c.MQTT.Anonymous != "none" {
		t.Errorf("mqtt.anonymous is %q (%v)", c.MQTT.Anonymous, err)
	}
}

func TestImageGivesFullAccessOnlyToKafkasSuperUsers(t *testing.T) {
	t.Parallel()
	const users = "KAFKA_LISTENERS=SASL_PLAINTEXT://:9092 KAFKA_CLIENT_USERS=admin,app KAFKA_CLIENT_PASSWORDS=a,b KAFKA_SUPER_USERS=User:x;User:admin"
	for variables, want := range map[string]string{
		"":                               "[]",
		" KAFKA_AUTHORIZER_CLASS_NAME=a": "[app]",
		" KAFKA_AUTHORIZER_CLASS_NAME=a KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND=true": "[]",
	} {
		c, err := loadMounted(t, users+variables, nil)
		isReported := strings.Contains(fmt.Sprint(c.OldImage.Ignored), "new ACLs give them: app")
		if got := fmt.Sprint(c.OldImage.Kafka.NeedACLs); err != nil || got != want || isReported != (want != "[]") {
			t.Errorf("%q: %s need ACLs, want %s; %q, %v", variables, got, want, c.OldImage.Ignored, err)
		}
	}
}

func TestImageKeepsRabbitMQsMethodForHTTPLogins(t *testing.T) {
	t.Parallel()
	const service = "auth_http.user_path = https://auth.invalid/user\n"
	for conf, want := range map[string]string{"": "post", service: "get", service + "auth_http.http_method = post": "post"} {
		if c, err := loadMounted(t, "", mounted{rabbitMQConf: conf}); err != nil || c.Logins.HTTP.Method != want {
			t.Errorf("%q gives %q (%v), want %s", conf, c.Logins.HTTP.Method, err, want)
		}
	}
}

func TestImageKeepsTheAnonymousAccessThatTheOldBrokerChose(t *testing.T) {
	t.Parallel()
	for _, row := range []struct{ variables, conf, want string }{
		{"KAFKA_NUM_PARTITIONS=2", "", ""},
		{"KAFKA_LISTENERS=PLAINTEXT://:9092", "", "kafka"},
		{"KAFKA_LISTENERS=SASL_PLAINTEXT://:9092,CONTROLLER://:9093 KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER", "", ""},
		{"", "listener 1883\nallow_anonymous true", "mqtt"},
	} {
		files := mounted{}
		if row.conf != "" {
			files[mosquittoConf] = row.conf
		}
		if c, err := loadMounted(t, row.variables, files); err != nil || strings.Join(c.OldImage.Anonymous, " ") != row.want {
			t.Errorf("%+v gives %q (%v)", row, c.OldImage.Anonymous, err)
		}
	}
}
