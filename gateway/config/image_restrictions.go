package config

import (
	"cmp"
	"net"
	"regexp"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/config/oldimage"
	"github.com/polylog-broker/polylog/protocols/stream"
)

// kafkaLoginVariable matches the variables from which an image may have derived a listener that
// requires a login.
var kafkaLoginVariable = regexp.MustCompile(`^KAFKA_(CLIENT_(USERS|PASSWORDS)|OPTS=.*auth\.login)`)

// restrict confines guest and anonymous clients to the container, because of settings that can
// restrict access but are not understood.
func (e imageEnv) restrict(places ...string) {
	for _, place := range places {
		e.c.OldImage.IsRestricted = true
		e.report(place + " can restrict access, so guest and anonymous clients are refused outside the container, " +
			"unless users or a key like kafka.anonymous admits them")
	}
}

// restrictByVariables calls restrict for the remaining variables that can restrict access.
func (e imageEnv) restrictByVariables(hasKafkaListeners bool) {
	names := slices.DeleteFunc(e.matching(imageVariableName), func(name string) bool {
		value := e.values[name]
		switch {
		case harmlessEntry.MatchString(name + "=" + value), strings.EqualFold(value, "plaintext"):
			return true
		case strings.HasPrefix(name, "RABBITMQ_"):
			mayReplaceGuest := rabbitMQPassword.MatchString(name) && value != GuestUser && e.c.sources["users"] == ""
			return !oldimage.CanRestrict(name, value) && !mayReplaceGuest
		case hasKafkaListeners: // their protocols say which ports need TLS or a login
			return !strings.Contains(name, "AUTHORIZER") && !(strings.Contains(name, "MAX_CONNECTIONS") && oldimage.CanRestrict(name, value))
		}
		return !oldimage.CanRestrict(name, value) && !kafkaLoginVariable.MatchString(name+"="+value) || strings.HasSuffix(name, "PROTOCOL_MAP")
	})
	if len(names) > 0 {
		e.restrict(strings.Join(names[:min(len(names), 3)], ", "))
		e.c.Warnings = append(e.c.Warnings, sayIgnored("Polylog reads no such variable", e.take(names))...)
	}
}

// confinePorts blocks remote access to the ports that the old broker did not expose without TLS.
// The health check and the commands still reach those ports inside the container.
func (e imageEnv) confinePorts(rabbitMQ *oldimage.RabbitMQ, kafkaTLS map[string]string) {
	c := e.c
	e.confine("amqp.listen", &c.AMQP.Listen, "", func(port string) string { return rabbitMQ.ClosedListener("", port) })
	e.confine("http.listen", &c.HTTP.Listen, ":15672", rabbitMQ.ClosedManagement)
	e.confine("kafka.listen", &c.Kafka.Listen, imageKafkaListen, func(port string) string { return kafkaTLS[port] })
	e.confine("mqtt.listen", &c.MQTT.Listen, ":1883", func(port string) string {
		return cmp.Or(c.OldImage.Mosquitto.ClosedListener(port), rabbitMQ.ClosedListener("mqtt.", port))
	})
}

// confine binds a key's listeners to the loopback interface if closedBy has a reason for their
// port. An address that the operator set is kept. The Dockerfile's value counts as a default.
func (e imageEnv) confine(key string, listen *string, imageValue string, closedBy func(port string) string) {
	s, _ := find(e.rows, key)
	source := e.c.sources[key]
	if source != "" && !imageVariableName.MatchString(source) && (source != s.env() || *listen != imageValue) {
		return
	}
	entries := strings.Split(*listen, ",")
	for i, l := range splitEndpoints(*listen) {
		host, port, _ := net.SplitHostPort(l.address)
		if reason := closedBy(port); reason != "" && !stream.IsLocalHost(host) {
			entries[i] = strings.TrimSuffix(entries[i], l.address) + "127.0.0.1:" + port
			e.report("because of " + reason + ", port " + port + " serves only the container itself; set up " + key +
				"_tls, or open the port to all with " + s.env() + "=0.0.0.0:" + port)
		}
	}
	*listen = strings.Join(entries, ",")
}
