package queue

import (
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// argDeclaredFor marks a queue that the broker declared for an AMQP 1.0 link. Links cannot pass
// arguments, so such queues have their own defaults. The mark is an argument so that exported
// definitions include it. It is not in queueArguments, because a redeclaration need not repeat it.
const argDeclaredFor = "x-declared-for"

// ArgSubscriptionExchange is an argument of every durable or shared subscription.
const ArgSubscriptionExchange = "x-subscription-exchange"

// Purpose is the reason why the broker declared a queue. It is empty for client-declared queues.
type Purpose string

const (
	ForLink         Purpose = "link"         // a receiver attached, or a sender asked for a queue
	ForSubscription Purpose = "subscription" // the queue holds a topic subscription
	ForMessage      Purpose = "message"      // a sender's address could mean a queue or a topic
)

// PurposeOf returns why the broker has declared a queue.
func PurposeOf(t *topic.Topic) Purpose {
	args, _ := argumentsOf(t) // every use of the queue reports the error
	return purposeIn(args)
}

func purposeIn(args message.Table) Purpose {
	v, _ := args.Get(argDeclaredFor)
	text, _ := v.Text()
	for _, p := range [...]Purpose{ForLink, ForSubscription, ForMessage, forFeed} {
		if string(text) == string(p) {
			return p
		}
	}
	return ""
}

// IsSubscription reports whether a queue holds a subscription of AMQP 1.0.
func IsSubscription(t *topic.Topic) bool {
	args, _ := argumentsOf(t) // every use of the queue reports the error
	return isSubscription(args)
}

// isSubscription also recognizes durable and shared subscriptions that predate argDeclaredFor.
func isSubscription(args message.Table) bool {
	_, isDefined := args.Get(ArgSubscriptionExchange)
	return isDefined || purposeIn(args) == ForSubscription
}

// withPurpose adds argDeclaredFor to a declaration that has a purpose.
func (v *View) withPurpose(d Declaration) (_ Declaration, err error) {
	if d.Purpose != "" {
		d.Arguments, err = withText(d.Arguments, argDeclaredFor, string(d.Purpose))
	}
	return d, err
}

// IsTaken reports whether an address that could be a queue or a routing key of amq.topic means this
// queue. It does once a client has declared or consumed from the queue or stream. A Kafka or MQTT
// topic, or a queue declared ForMessage, is not enough.
func (v *View) IsTaken(t *topic.Topic) bool {
	return t.IsReadOnly() || t.MovedTo != "" || v.hasHadConsumer(t) || t.IsDeclared() && PurposeOf(t) != ForMessage
}

// MeetTopic logs a warning when a client's address could mean both this queue and a topic. Each
// node warns once that the queue may grow unread, and once that subscribers get no messages.
func (q *Queue) MeetTopic() {
	t, state := q.Topic(), q.v.states.of(q.t)
	effect, reported := "only the queue is used", &state.starvingReported
	if !q.v.IsTaken(t) {
		if !t.IsDeclared() {
			return // retention bounds the topic
		}
		effect, reported = "both get its messages", &state.sharingReported
	}
	// A bound queue was set up on purpose, and may itself be the subscriber.
	if !reported.Load() && !q.v.router.IsBound(t) && !reported.Swap(true) {
		q.v.log.Warnf("'%s' in vhost '%s' is a queue and a topic; if an AMQP 1.0 client does not say which it means, "+
			"%s; put queue:// or topic:// before the address, and delete the queue if no client of any protocol needs it", t.Name, t.Namespace, effect)
	}
}
