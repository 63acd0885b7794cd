package server

import "github.com/polylog-broker/polylog/gateway/metrics"

func (g *Gateway) makeFronts() (err error) {
	for _, l := range g.listeners {
		p := protocolNamed(l.plan.protocol)
		f := front{protocol: l.name, usesSessions: p.usesSessions}
		f.frontEnd, err = p.open(g)
		if err != nil {
			return err
		}
		if l.plan.tls {
			l.handshake = g.handshaker(l)
			g.checkAdvertisedHost(l)
		}
		l.serve = f.frontEnd
		g.fronts = append(g.fronts, f)
	}
	return nil
}

func (g *Gateway) snapshot() *metrics.Snapshot {
	problems := g.problems()
	s := &metrics.Snapshot{
		STOMP:   g.stompStats(),
		Version: g.opts.Version, Ready: g.ready() == nil, Failed: g.store.Failure() != nil, Store: g.store.Stats(), Queues: g.views.queues.Stats(),
		Deaths: g.views.queues.DeathCounts(), Misses: g.views.topics.Misses(), Ends: g.views.topics.Ends(),
		Groups: g.views.groups.Stats(), Memory: g.store.Memory().Stats(), Delays: g.views.delays.Stats(),
		TLS: g.tlsMetrics(), Transactions: g.views.transactions.Metrics(), QuotaPauses: g.views.quotas.Pauses(),
		Tier: g.tierMetrics(), Links: g.linkMetrics(), UnixSeconds: g.now().Unix(),
		Node: g.nodeMetrics(problems), Problems: countByKind(problems), Violations: g.views.schemas.Tallies(),
		Times: g.store.Times(), Confirms: g.confirmTimes(), AtConnectionLimit: g.all.used.Load() >= g.all.max,
	}
	for _, l := range g.listeners {
		s.Listeners = append(s.Listeners, metrics.Listener{
			Protocol: l.name, Open: l.own.used.Load(), Accepted: l.accepted.Load(), Refused: l.refused.Load(), Failed: l.failed.Load(),
		})
	}
	if g.amqp != nil {
		s.AMQP10 = g.amqp.v1.Stats()
		s.AMQP = new(g.amqp.statsWith(s.AMQP10))
	}
	if g.kafka != nil {
		f := g.kafka.Stats()
		s.Kafka = &f
	}
	if g.mqtt != nil {
		s.MQTT = new(g.mqtt.Stats())
	}
	if g.node != nil {
		f := g.node.Stats()
		s.Cluster, s.Peers = &f, g.respondingPeers()
	}
	return s
}
