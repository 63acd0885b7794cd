package plan

import (
	"cmp"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/eventtopic"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// The share group that is named after a queue competes with the queue's AMQP consumers. It keeps
// the queue's features, and needs no move.

const shareClients = "Share consumers need Kafka's Java client 4.2, franz-go 1.21, or librdkafka or confluent-kafka 2.15 (a preview), or later. " +
	"To release or reject records, set share.acknowledgement.mode=explicit. Set max.poll.records to the worker's prefetch."

// keeps returns the features that the share group keeps, and a consumer group loses.
func (s *Service) keeps() []string {
	return slices.DeleteFunc(slices.Clone(s.Loses), func(code string) bool { return code == "order" })
}

// prefersShare reports whether the plan leads with the share group.
func (p *planner) prefersShare(s *Service, q *Queue) bool {
	if len(s.keeps()) == 0 || q.Group != "" {
		return false
	}
	if q.needsOrder() {
		s.Advice = append(s.Advice, "a share group cannot read a queue with a single active consumer")
		return false
	}
	if q.NameIsTaken {
		s.Advice = append(s.Advice, "a share group would keep the queue's features, but a consumer group has its name; "+
			"if nobody needs that group, run "+p.command("group delete", []string{s.Name}).String()+", and plan again")
	}
	return !q.NameIsTaken
}

// planShared fills in a service whose share group exists. No consumer group can have that name.
func (p *planner) planShared(s *Service, q *Queue) {
	s.Group, s.Topics, s.Switch = q.ShareGroup, []string{topic.KafkaName(s.Name)}, []Command{}
	s.Share, s.Shared, s.Done = p.shareCommands(s, q), true, q.IsShared
	if !s.Done {
		s.Advice = []string{"for a consumer group instead, run " + p.command("group delete", []string{s.Group}).String() + ", and plan again"}
	} else if len(q.Users) > 0 {
		s.Advice = []string{"AMQP workers still consume it too"}
	}
}

// answers says what a member's release and reject do in a queue.
func (p *planner) answers(q *Queue) string {
	x, has := q.deadLetterExchange()
	key, hasKey := q.deadLetterKey()
	isDelay := func(name string) bool { return p.Queues[name] != nil && p.isDelay(p.Queues[name]) }
	switch {
	case !has:
		return "release to retry, reject to drop"
	case x == "" && isDelay(key), p.budget.spend(len(p.from[x])) && slices.ContainsFunc(p.from[x], func(b *exchange.Binding) bool {
		return !b.ToExchange && (!hasKey || eventtopic.Overlap(p.addressOf(b).key, key)) && isDelay(b.Destination)
	}):
		return "reject to retry through the delay queue; a release retries at once"
	}
	return "release to retry, reject to dead-letter"
}

// shareCommands returns the commands to run before the share group's first member starts, and sets
// s.ShareSwitch.
func (p *planner) shareCommands(s *Service, q *Queue) []Command {
	group := cmp.Or(q.ShareGroup, s.Name)
	s.ShareSwitch = "replace the workers one at a time; " + p.answers(q)
	all := p.grantsOf(func() {
		if p.users == nil {
			return
		}
		users, isSure := p.consumersOf(s.Name)
		for _, u := range users {
			if isSure && !u.mayRead(access.KindGroup, group) {
				p.grant(grant{u.name, "allow-read", "-group"}, group)
			}
		}
	})
	var flags []string
	for _, name := range q.Overridden {
		flags = append(flags, "-reset", name)
	}
	if flags != nil {
		all = append(all, p.command("group set", []string{group}, flags...))
	}
	return all
}
