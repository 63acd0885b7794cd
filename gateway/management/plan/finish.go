package plan

import (
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// planFinish plans the deletion of the queues that event topics replace, and of the exchanges that
// become unused.
func (p *planner) planFinish() {
	if p.Partial {
		return
	}
	finish := func(verb string, arguments ...string) {
		p.out.Finish = append(p.out.Finish, p.command(verb, arguments))
	}
	for _, name := range sorted(p.Queues) {
		if q := p.Queues[name]; p.replaced[name] {
			p.out.Finish = append(p.out.Finish, p.queueDeletion(name))
		} else {
			x, _ := q.deadLetterExchange()
			p.needed[x], p.needed[q.Route.Exchange] = true, true
		}
	}
	for _, x := range sorted(p.Exchanges) {
		if !p.isUnused(p.Exchanges[x]) {
			continue
		}
		if x == message.TopicExchange { // the broker does not remember MQTT publishes
			p.note("Exchange %s stays paired, because MQTT clients publish through it.", x)
			continue
		}
		if p.Exchanges[x].Restricted {
			p.note("Exchange %s stays paired, because its topic permissions limit the keys of Kafka producers.", Quote(x))
			continue
		}
		finish("exchange unpair", x)
		if !exchange.IsPredeclared(x) && !p.Exchanges[x].AutoDelete {
			finish("exchange delete", x)
		}
	}
}

func (p *planner) queueDeletion(name string) Command {
	return p.command("queue delete", []string{name}, "-if-empty")
}

// isUnused reports whether a paired exchange routes nothing once all services have switched.
func (p *planner) isUnused(x *Exchange) bool {
	_, hasAlternate := x.alternate()
	hasEntry := slices.ContainsFunc(p.routed[x.Name], func(name string) bool { return p.Topics[name].PairedWith != x.Name })
	if len(p.paired[x.Name]) == 0 || p.needed[x.Name] || p.fed[x.Name] || x.Linked || hasAlternate || hasEntry {
		return false
	}
	var keys keySet
	for _, b := range p.from[x.Name] {
		if b.ToExchange || !p.replaced[b.Destination] && !p.isPairedBinding(b) {
			return false
		}
		keys.add(p.addressOf(b).key)
	}
	return !keys.mayOverlap() // otherwise one topic gets another's records through the exchange
}
