package server

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/cluster"
	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/problem"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/protocols/stream"
)

// producerRetries is how long librdkafka retries a batch by default. The Java client stops sooner.
const producerRetries = 5 * time.Minute

// findWeakSettings reports the settings that weaken a guarantee without any client noticing.
func findWeakSettings(l *problemList, c *config.Config) {
	if c.Sync.Policy != logstore.SyncAlways {
		l.report("sync", problem.Facts{Detail: c.Sync.Policy.String()})
	}
	if len(c.Cluster.NATS) > 0 {
		l.report("nats-sync", problem.Facts{})
	}
	if c.Cluster.TLS.Enabled && c.Cluster.TLS.CA != "" && c.Cluster.Listen != "" {
		l.report("node-ca", problem.Facts{})
	}
	if len(c.OldDefaults) > 0 {
		l.report("old-default", problem.Facts{Detail: strings.Join(c.OldDefaults, ", ")})
	}
	if c.Kafka.Producers < producerRetries {
		l.report("producer-retention", problem.Facts{Detail: config.FormatDuration(c.Kafka.Producers)})
	}
}

// findOpenKafka reports the Kafka listeners that admit remote clients without a login, unless the
// operator has chosen that.
func (g *Gateway) findOpenKafka(l *problemList) {
	c := g.opts.Config
	if c.Kafka.Anonymous == "all" || c.Kafka.Anonymous == "none" {
		return
	}
	for _, ln := range g.listeners {
		if ln.plan.protocol != "kafka" || g.requiresKafkaLogin(ln.ln.Addr()) {
			continue
		}
		isLocal, advertised := stream.IsLocal(ln.ln.Addr(), nil), ln.plan.kafka.Advertise
		if !isLocal && g.isKafkaOpen(ln.plan.tls) {
			l.report("kafka-open", problem.Facts{Detail: ln.ln.Addr().String()})
		}
		// Clients can reach a loopback listener through another host's address only by way of a proxy.
		if isLocal && advertised != "" && len(c.Proxy.From) == 0 && g.admitsLocalAnonymous("kafka", g.plan.kafkaAuth.vhosts.Of(ln.plan.kafka.Name)) {
			if host, _ := split(advertised); !stream.IsLocalHost(host) {
				l.report("proxy", problem.Facts{Detail: "Kafka clients connect through " + advertised + " without authentication"})
			}
		}
	}
}

// findMixedReleases reports a cluster whose members last joined with different releases.
func findMixedReleases(l *problemList, members []cluster.Member) {
	nodes := map[string][]string{}
	for _, m := range members {
		version := cmp.Or(m.Version, "an unknown one")
		nodes[version] = append(nodes[version], m.Name)
	}
	var each []string
	for _, version := range slices.Sorted(maps.Keys(nodes)) {
		each = append(each, version+" on "+strings.Join(slices.Sorted(slices.Values(nodes[version])), ", "))
	}
	if len(each) > 1 {
		l.report("releases", problem.Facts{Detail: strings.Join(each, "; ")})
	}
}
