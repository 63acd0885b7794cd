package kafka

import (
	"maps"
	"strings"
	"testing"
)

func TestOnlyWhatClientsWouldMissIsNamed(t *testing.T) {
	t.Parallel()
	defaults := brokerSettings{
		"listeners": "PLAINTEXT://:9092,CONTROLLER://:9093", "controller.listener.names": "CONTROLLER",
		"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL,outer:SASL_SSL,INNER:SASL_PLAINTEXT,SSL:SSL",
		"sasl.enabled.mechanisms":        "GSSAPI", "ssl.client.auth": "none", "ssl.principal.mapping.rules": "DEFAULT",
		"authorizer.class.name":    "kafka.security.authorizer.AclAuthorizer",
		"group.consumer.assignors": "uniform,range", "metric.reporters": "org.apache.kafka.common.metrics.JmxReporter",
	}
	for _, c := range []struct {
		set    brokerSettings
		hasTLS bool
		want   []string
	}{
		{nil, false, nil},
		{brokerSettings{"listeners": "INNER://:1"}, false, []string{"INNER takes logins by GSSAPI"}},
		{brokerSettings{"listeners": "outer://:1", "listener.name.outer.sasl.enabled.mechanisms": "PLAIN, SCRAM-SHA-512"}, true, nil},
		{brokerSettings{"listeners": "outer://:1", "sasl.enabled.mechanisms": "OAUTHBEARER"}, false, []string{"OUTER has TLS", "oauth.issuer"}},
		{brokerSettings{"listeners": "SSL://:1", "ssl.client.auth": "required"}, true, []string{"tls.name_from=subject"}},
		{brokerSettings{"listeners": "SSL://:1", "ssl.client.auth": "requested", "ssl.principal.mapping.rules": "RULE:a"}, true, []string{"mapping.rules"}},
		{brokerSettings{"listener.name.inner.plain.sasl.server.callback.handler.class": "com.example.Ldap"}, true, []string{"plugin com.example.Ldap"}},
		{brokerSettings{"authorizer.class.name": "com.example.Rules"}, true, []string{"shows as ACLs"}},
		{brokerSettings{"metric.reporters": "org.apache.kafka.A,com.example.B"}, true, []string{"plugin com.example.B"}},
		{brokerSettings{"delegation.token.secret.key": "secret"}, true, []string{"delegation tokens"}},
	} {
		s := maps.Clone(defaults)
		maps.Copy(s, c.set)
		lines := s.unserved(c.hasTLS)
		isRight := len(lines) == len(c.want)
		for i := 0; isRight && i < len(lines); i++ {
			isRight = strings.Contains(lines[i], c.want[i])
		}
		if !isRight {
			t.Errorf("%v gives %q, and not %q", c.set, lines, c.want)
		}
	}
}
