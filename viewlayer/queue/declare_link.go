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
	ForLink         Purpose = "link"         // a link or a message has asked for a queue
	ForSubscription Purpose = "subscription" // the queue has a subscriber's messages of a topic
	ForMessage      Purpose = "message"      // a message has not said whether it means a queue or a topic
)

// PurposeOf returns why the broker has declared a queue.
func PurposeOf(t *topic.Topic) Purpose {
	args, _ := argumentsOf(t) // every use of the queue reports the error
	return purposeIn(args)
}

func purposeIn(args message.Table) Purpose {
	v, _ := args.Get(argDeclaredFor)
	text, _ := v.Text()
	for _, p := range [...]Purpose{ForLink, ForSubscription, ForMessage} {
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

// MeetTopic is called when a client has not said whether it means the queue or the topic of the
// same name. It reports whether the topic's subscribers get the client's messages too. They do
// unless somebody has asked for a queue or a stream of the name. A node warns once.
func (q *Queue) MeetTopic() (shares bool) {
	t := q.Topic()
	if q.v.router.IsBound(t) { // somebody has set the queue up, and it may be the subscriber itself
		return false
	}
	shares = PurposeOf(t) == ForMessage || !t.IsQueue() && !q.rules().stream
	if !q.v.localStateOf(t).topicReported.Swap(true) {
		effect := "only the queue is used"
		if shares {
			effect = "both get the messages of links without an address"
		}
		q.v.log.Warnf("'%s' in vhost '%s' is a queue and a topic; a client of AMQP 1.0 may not say which it means, "+
			"and then %s; put queue:// or topic:// before the address, and delete the queue if nobody reads it", t.Name, t.Namespace, effect)
	}
	return shares
}
