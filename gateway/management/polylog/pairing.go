package polylog

import (
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const pairingPath = "polylog/exchanges/{vhost}/{exchange}/pairing"

func pairExchange(p *httpcall.Parameters) action {
	request := exchange.PairRequest{DryRun: p.IsDryRun(), Next: p.List("next"), Pairing: exchange.Pairing{
		TopicPer: p.Text("topic-per"), Match: p.Text("match"),
		Partitions: int(p.Number("partitions", 1, topic.PartitionsMax, 0)), Settings: map[string]string{},
	}}
	if p.Choice("wildcards", "true", "false") == "true" {
		request.Wildcards = map[string]string{}
	}
	for _, s := range pairs(p, "setting") {
		request.Settings[s.name] = s.value
	}
	return func(c *call) (any, error) {
		request.Namespace, request.Exchange, request.By = c.Vhost, c.ExchangeName("exchange"), c.Principal
		for _, name := range request.Next { // the route checks only the exchange in its path
			if err := c.Principal.Allow(access.Read|access.Publish, access.Exchange(name)); err != nil {
				return nil, err
			}
		}
		for _, u := range c.Stats.Links.Uses() {
			if u.Vhost == c.Vhost {
				request.Reserved = append(request.Reserved, u.Queue)
			}
		}
		return c.Router.Pair(c.Ctx, request)
	}
}

type Unpaired struct {
	Exchange string   `json:"exchange"`
	Topics   []string `json:"topics"`
	Warnings []string `json:"warnings,omitempty"`
	DryRun   bool     `json:"dry_run"`
}

func unpairExchange(p *httpcall.Parameters) action {
	return func(c *call) (any, error) {
		done := Unpaired{Exchange: c.Path["exchange"], Topics: []string{}, DryRun: p.IsDryRun()}
		groups, err := c.groups()
		if err != nil {
			return nil, err
		}
		topics, err := c.Router.Unpair(c.Ctx, c.Principal, done.Exchange, done.DryRun)
		unpaired := map[topic.ID]bool{}
		for _, t := range topics {
			done.Topics, unpaired[t.ID] = append(done.Topics, t.Name), true
		}
		for _, g := range groups {
			if slices.ContainsFunc(c.topicsOf(&g), func(id topic.ID) bool { return unpaired[id] }) {
				done.Warnings = append(done.Warnings, fmt.Sprintf("without the pairing, group %q does not get what is published to the exchange", g.Name))
			}
		}
		if len(c.Router.FindBypasses(topics)) > 0 {
			done.Warnings = append(done.Warnings, "without the pairing, the exchange's remaining queues do not get the records of Kafka producers")
		}
		return done, err
	}
}
