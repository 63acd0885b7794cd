package kafka

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/gateway/importer"
)

// The brokers' settings show how clients reach and log in at the source, and which plugins it runs.
// A dry run lists the features that a client would miss here. These are warnings, because no
// setting reveals whether a client depends on it.

// nameUnserved warns about the source's features that Polylog lacks. It queries each broker,
// because their listeners and plugins may differ.
func (k *Kafka) nameUnserved(ctx context.Context) {
	var overview struct{ Listeners []struct{ Protocol string } }
	hasTLS := k.Get(ctx, "/api/overview", &overview) == nil &&
		slices.ContainsFunc(overview.Listeners, func(l struct{ Protocol string }) bool { return l.Protocol == "kafka_tls" })
	brokers, err := k.readBrokerSettings(ctx)
	if err != nil {
		k.WarnOnce("the source's listeners, logins and plugins were NOT checked, which needs the DescribeConfigs permission on the cluster: %v", err)
	}
	for _, settings := range brokers {
		k.WarnAll(settings.unserved(hasTLS))
		k.WarnAll(settings.clientSettings())
	}
}

// brokerSettings holds one broker's settings by name. A secret that is set has the value "secret".
type brokerSettings map[string]string

func (k *Kafka) readBrokerSettings(ctx context.Context) (all []brokerSettings, err error) {
	ctx, cancel := context.WithTimeout(ctx, importer.AnswerTimeout)
	defer cancel()
	metadata, err := k.admin.BrokerMetadata(ctx)
	if err != nil {
		return nil, err
	}
	described, err := k.admin.DescribeBrokerConfigs(ctx, metadata.Brokers.NodeIDs()...)
	for _, broker := range described {
		if broker.Err != nil {
			err = broker.Err
		}
		all = append(all, settingsOf(broker.Configs))
	}
	return all, err
}

func settingsOf(configs []kadm.Config) brokerSettings {
	s := brokerSettings{}
	for _, c := range configs {
		if c.Value != nil {
			s[c.Key] = *c.Value
		} else if c.Sensitive && c.Source != kmsg.ConfigSourceDefaultConfig {
			s[c.Key] = "secret"
		}
	}
	return s
}

func items(list string) []string {
	return strings.FieldsFunc(list, func(c rune) bool { return c == ',' || c == ' ' })
}

// ofListener returns a listener's own setting, or else the broker's.
func (s brokerSettings) ofListener(listener, name string) string {
	if own, isSet := s["listener.name."+strings.ToLower(listener)+"."+name]; isSet {
		return own
	}
	return s[name]
}

// unserved returns a line for each feature that needs an operator's decision. hasTLS says whether
// the node has TLS.
func (s brokerSettings) unserved(hasTLS bool) (lines []string) {
	protocols := map[string]string{}
	for _, pair := range items(s["listener.security.protocol.map"]) {
		name, protocol, _ := strings.Cut(strings.ToUpper(pair), ":")
		protocols[name] = protocol
	}
	for _, listener := range items(s["listeners"]) {
		name, _, _ := strings.Cut(strings.ToUpper(listener), "://")
		if slices.Contains(items(strings.ToUpper(s["controller.listener.names"])), name) {
			continue
		}
		for _, what := range s.unservedAt(name, protocols[name], hasTLS) {
			lines = append(lines, fmt.Sprintf("the source's listener %s %s", name, what))
		}
	}
	if s["delegation.token.secret.key"]+s["delegation.token.master.key"] != "" {
		lines = append(lines, "the source gives out delegation tokens, which Polylog does not; give those clients passwords")
	}
	for _, name := range slices.Sorted(maps.Keys(s)) {
		for _, class := range items(s[name]) {
			if effect := pluginEffect(name); effect != "" && !isKafkasOwn(class) {
				lines = append(lines, fmt.Sprintf("the source has the plugin %s (%s), and Polylog runs no plugins: %s", class, name, effect))
			}
		}
	}
	return lines
}

func (s brokerSettings) unservedAt(listener, protocol string, hasTLS bool) (all []string) {
	if strings.HasSuffix(protocol, "SSL") && !hasTLS {
		all = append(all, "has TLS, and the node serves Kafka only without it; set kafka.listen_tls")
	}
	if auth := s.ofListener(listener, "ssl.client.auth"); protocol == "SSL" && (auth == "required" || auth == "requested") {
		if rules := s.ofListener(listener, "ssl.principal.mapping.rules"); rules == "" || rules == "DEFAULT" {
			all = append(all, "logs clients in by their certificates' subjects; set tls.client_ca and tls.name_from=subject, and add those users")
		} else {
			all = append(all, "names clients' certificates by ssl.principal.mapping.rules, which Polylog lacks; see whether tls.name_from gives the same names")
		}
	}
	if !strings.HasPrefix(protocol, "SASL_") {
		return all
	}
	for _, mechanism := range items(s.ofListener(listener, "sasl.enabled.mechanisms")) {
		switch mechanism {
		case "PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512":
		case "OAUTHBEARER":
			all = append(all, "takes tokens by OAUTHBEARER, whose settings are not copied; set oauth.issuer, and put the rights into the tokens' scopes")
		default:
			all = append(all, fmt.Sprintf("takes logins by %s, which Polylog does not; give those clients passwords, tokens or certificates", mechanism))
		}
	}
	return all
}

// plugins lists the settings that name Java classes, each with the effect of a migration. A
// setting's name may have a listener or mechanism prefix.
var plugins = []struct{ setting, effect string }{
	{"authorizer.class.name", "only the rights that it shows as ACLs are copied"},
	{"sasl.server.callback.handler.class", "the logins that it checks need logins.ldap, logins.http, users or tokens here"},
	{"principal.builder.class", "clients may have other names here than in the ACLs"},
	{"create.topic.policy.class.name", "new topics are not checked here"},
	{"alter.config.policy.class.name", "changes of settings are not checked here"},
	{"client.quota.callback.class", "its quotas do not apply here"},
	{"replica.selector.class", "it does not choose the node from which a client fetches"},
	{"group.consumer.assignors", "groups cannot ask for this assignor"},
	{"remote.log.storage.manager.class.name", "its records are copied to the nodes' disks, unless they have tiered storage"},
	{"metric.reporters", "it gets no metrics from here"},
	{"kafka.metrics.reporters", "it gets no metrics from here"},
}

func pluginEffect(setting string) string {
	for _, p := range plugins {
		if setting == p.setting || strings.HasPrefix(setting, "listener.name.") && strings.HasSuffix(setting, "."+p.setting) {
			return p.effect
		}
	}
	return ""
}

// isKafkasOwn reports whether a class ships with Kafka. That includes short names, such as the
// assignor "range".
func isKafkasOwn(class string) bool {
	return strings.HasPrefix(class, "org.apache.kafka.") || strings.HasPrefix(class, "kafka.") || class == "uniform" || class == "range"
}
