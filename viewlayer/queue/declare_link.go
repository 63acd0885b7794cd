package queue

import (
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A link of AMQP 1.0 cannot give arguments to the queue that the broker declares for it, so such a
// queue has defaults of its own. An argument marks it, and so travels with exported definitions.
// The argument has no row in queueArguments, because a later declaration need not repeat it.
const argDeclaredFor = "x-declared-for"

// ArgSubscriptionExchange is an argument of every durable or shared subscription.
const ArgSubscriptionExchange = "x-subscription-exchange"

// Purpose says why the broker has declared a queue. It is empty if a client has.
type Purpose string

const (
	ForLink         Purpose = "link"         // a receiver has come, or a sender has asked for a queue
	ForSubscription Purpose = "subscription" // the queue has a subscriber's messages of a topic
	ForMessage      Purpose = "message"      // a sender has not said whether it means a queue or a topic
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

// isSubscription also knows the durable and shared subscriptions that are older than the mark.
func isSubscription(args message.Table) bool {
	_, isDefined := args.Get(ArgSubscriptionExchange)
	return isDefined || purposeIn(args) == ForSubscription
}

// withPurpose adds the mark to a declaration, unless an older node would choose other policies for
// the queue.
func (v *View) withPurpose(d Declaration) (_ Declaration, err error) {
	if d.Purpose != "" && v.store.AllHaveRevision(revision.LinkQueues) {
		d.Arguments, err = withText(d.Arguments, argDeclaredFor, string(d.Purpose))
	}
	return d, err
}

// IsTaken reports whether a name surely means the queue, and not the key of amq.topic: a client has
// asked for a queue or a stream, or has consumed from it. A topic of Kafka or MQTT says nothing of
// the kind. Nor does a queue that only holds the messages of a sender that has not said.
func (v *View) IsTaken(t *topic.Topic) bool {
	return t.IsReadOnly() || t.MovedTo != "" || v.hasHadConsumer(t) || t.IsDeclared() && PurposeOf(t) != ForMessage
}

// MeetTopic is called when a client has not said whether it means the queue or the topic of the
// same name. A node warns once of a queue that may grow unread, and once of starved subscribers.
func (q *Queue) MeetTopic() {
	t, state := q.Topic(), q.v.states.of(q.t)
	effect, reported := "only the queue is used", &state.starvingReported
	if !q.v.IsTaken(t) {
		if !t.IsDeclared() {
			return // retention bounds the topic
		}
		effect, reported = "both get its messages", &state.sharingReported
	}
	// Somebody has set a bound queue up, and it may be the subscriber itself.
	if !reported.Load() && !q.v.router.IsBound(t) && !reported.Swap(true) {
		q.v.log.Warnf("'%s' in vhost '%s' is a queue and a topic; a client of AMQP 1.0 may not say which it means, "+
			"and then %s; put queue:// or topic:// before the address, and delete the queue if no client of any protocol needs it", t.Name, t.Namespace, effect)
	}
}
