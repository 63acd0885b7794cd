package plan

import "slices"

// subject is the exchange or the user that a setup command is for.
type subject struct{ exchange, user string }

// keepOnly removes the steps that the service of one queue does not need. The service reads the
// queue's exchanges, and publishes to its dead-letter exchange and to those of its user.
func (p *planner) keepOnly(name string) {
	needs, q := map[subject]bool{}, p.Queues[name]
	for _, b := range p.into[name] {
		needs[subject{exchange: b.Source}] = true
	}
	if x, has := q.deadLetterExchange(); has && x != "" {
		needs[subject{exchange: x}] = true
	}
	if users, isSure := p.consumersOf(name); isSure {
		for _, u := range users {
			needs[subject{user: u.name}] = true
			for x := range p.Exchanges {
				needs[subject{exchange: x}] = needs[subject{exchange: x}] || !u.write.isBroad() && u.write.matches(x)
			}
		}
	}
	isOther := func(exchange, key string) bool {
		return !needs[subject{exchange: exchange}] && (exchange != "" || key != name)
	}
	out := &p.out
	out.Queues = slices.DeleteFunc(out.Queues, func(s Service) bool { return s.Name != name })
	out.Setup = slices.DeleteFunc(out.Setup, func(c Command) bool { return !needs[p.subjects[&c[0]]] })
	out.Producers = slices.DeleteFunc(out.Producers, func(to Producer) bool { return isOther(to.Exchange, to.Key) })
	out.Publishers = slices.DeleteFunc(out.Publishers, func(from Publisher) bool { return isOther(from.Exchange, from.Key) })
	out.Finish = slices.DeleteFunc(out.Finish, func(c Command) bool { return c[0] != "queue" || !slices.Equal(c, p.queueDeletion(name)) })
}
