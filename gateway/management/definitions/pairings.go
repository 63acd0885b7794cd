package definitions

import (
	"fmt"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// pairingsSection holds the pairings of exchanges with their topics. RabbitMQ ignores it.
const pairingsSection = "polylog_pairings"

type pairedTopic struct {
	Name       string            `json:"name"`
	Partitions int               `json:"partitions"`
	Settings   map[string]string `json:"settings"`
}

// exportPairings adds a vhost's pairings, and returns their topics.
func exportPairings(c *api.Call, vhost string, sections map[string][]object) (exported map[topic.ID]bool) {
	exported = map[topic.ID]bool{}
	for _, p := range c.Router.Pairings(vhost) {
		topics, paired := []pairedTopic{}, c.Router.PairedTopics(vhost, p.Exchange)
		for _, t := range paired {
			topics = append(topics, pairedTopic{t.Name, len(t.Shards), t.OwnConfig()})
		}
		d, err := c.Router.Exchange(vhost, p.Exchange)
		if err == nil {
			err = c.Router.CheckPairing(pairRequest(vhost, p, topics), d)
		}
		if err != nil { // an import would refuse the whole file
			leaveOut(sections, "the pairing of exchange %q in vhost %q: %v", p.Exchange, vhost, err)
			continue
		}
		for _, t := range paired {
			exported[t.ID] = true
		}
		sections[pairingsSection] = append(sections[pairingsSection], object{"vhost": vhost, "pairing": p, "topics": topics})
	}
	return exported
}

func pairRequest(vhost string, p exchange.Pairing, topics []pairedTopic) exchange.PairRequest {
	request := exchange.PairRequest{Pairing: p, Namespace: vhost, Topics: []topic.Spec{}}
	for _, t := range topics {
		request.Topics = append(request.Topics, topic.Spec{Name: t.Name, Partitions: t.Partitions, Config: t.Settings})
	}
	return request
}

func (im *importing) readPairing(f *api.Fields) (_ func() error, err error) {
	var p exchange.Pairing
	var topics []pairedTopic
	vhost := im.vhostOf(f)
	f.Decode("pairing", &p)
	f.Decode("topics", &topics)
	if f.Err != nil {
		return nil, f.Err
	}
	for _, t := range topics {
		name := named{vhost, t.Name}
		if im.queues[name] || im.topics[name] {
			return nil, fmt.Errorf("the file has another queue or topic named %.255q", t.Name)
		}
		im.topics[name] = true
	}
	d, inFile := im.exchanges[named{vhost, p.Exchange}]
	if !inFile {
		if d, err = im.Router.Exchange(vhost, p.Exchange); err != nil {
			return nil, err
		}
	}
	request := pairRequest(vhost, p, topics)
	return func() error { return second(im.Router.Pair(im.Ctx, request)) }, im.Router.CheckPairing(request, d)
}
