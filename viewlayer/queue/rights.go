package queue

import (
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Allow checks a principal's permissions on a queue of its vhost, whether or not the queue exists.
// The error is an *access.RefusedError.
func (v *View) Allow(p *access.Principal, rights access.Right, name string) error {
	return p.Allow(rights, access.FindQueue(v.topics, p.Vhost(), name))
}

// RightsToConsume returns the permissions that a consumer with these arguments needs. A stream
// consumer needs only Read, unless cancelling it could delete the queue.
func (q *Queue) RightsToConsume(consumerArguments message.Table) access.Right {
	if q.Streams(consumerArguments) && !q.Topic().AutoDelete {
		return access.Read
	}
	return access.Consume
}

// RightsToExclude returns the extra permission that an exclusive consumer needs, because it locks
// out other consumers. Streams and quorum queues ignore the exclusive flag.
func (q *Queue) RightsToExclude() access.Right {
	if rules := q.rules(); rules.counted || rules.stream {
		return 0
	}
	return access.Take
}

// AllowDeclare checks that a principal may make a declaration. The error is an *access.RefusedError
// or an *ArgumentError.
//
// If the principal may use only some MQTT topics, AllowDeclare closes the new queue to MQTT. The
// queue would otherwise receive what every device publishes under its name.
func (v *View) AllowDeclare(p *access.Principal, d *Declaration) error {
	if p.IsUnrestricted() {
		return nil
	}
	queue, needs, creator := access.QueueNamed(d.Name), access.Create, p
	t, err := v.topics.FindQueue(d.Namespace, d.Name)
	if err == nil {
		queue = access.Topic(t)
	}
	if d.Passive {
		return p.Allow(access.Describe, queue)
	}
	adopts := err == nil && t.Implicit != topic.Explicit
	if (err != nil || adopts) && !d.ServerNamed {
		if creator, err = p.ForQueue(d.Name); err != nil {
			return err
		}
	}
	if adopts {
		needs |= creator.RightsToAdopt(t)
	}
	if err := creator.Allow(needs, queue); err != nil {
		return err
	}
	d.closedToMQTT = creator.LimitsMQTT()
	var settings topic.Spec
	if err := d.addSettings(&settings); err != nil {
		return err
	}
	if err := p.AllowDiverting(v.topics, queue, settings.Config); err != nil {
		return err
	}
	r, err := parseRules(d.Name, d.Arguments, v.requeue)
	if err != nil || r.deadLetters.exchange == nil {
		return err
	}
	return p.AllowForwarding(v.topics, queue, string(r.deadLetters.exchange), r.deadLetters.routingKey)
}
