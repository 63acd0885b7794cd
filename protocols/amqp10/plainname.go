package amqp10

import (
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// An address without a leading slash may mean a queue or a topic. A topic that is mistaken for a
// new queue starves its subscribers, so this file uses everything that the client and the broker
// know. The name means a queue if a client has asked for that queue or consumed from it. Otherwise
// it means a topic if it has AMQP 1.0 subscribers, whether or not Kafka, MQTT or an earlier message
// has created that name in the log. Other subscribers get a copy of what is sent to such a name.

// kind is what a client indicates about a plain name, apart from the name itself.
type kind uint8

const (
	unsaid kind = iota
	saysQueue
	saysTopic
	hintsTopic // a topic, unless a queue has the name
)

func kindOfTerminus(t *wire.Terminus) kind {
	switch {
	case isTopic(t):
		return saysTopic
	case slices.Contains(t.Capabilities, "queue"), slices.Contains(t.Capabilities, "temporary-queue"):
		return saysQueue
	case slices.Contains(t.Capabilities, capabilityShared):
		return hintsTopic
	}
	return unsaid
}

// naming is an address as a client has given it.
type naming struct {
	text     string
	kind     kind
	isSource bool
	key      keying // the source of the message's key
}

// keying says where the key of a message's record comes from. MQTT treats that key as further
// levels of its topic.
type keying uint8

const (
	noKey keying = iota
	groupKey
	ownKey
)

func keyingOf(s *message.Sections) keying {
	switch {
	case s.HasKey():
		return ownKey
	case s.HasGroup():
		return groupKey
	}
	return noKey
}

// earlier is how the same link resolved a name before.
type earlier uint8

const (
	unseen earlier = iota
	wasQueue
	wasTopic // the name stays a topic while its subscribers are offline
)

const virtualTopics = "VirtualTopic."

// resolve returns what an address means now. A name that is already in use literally keeps its
// meaning, whatever its form suggests.
func (c *connection) resolve(n naming, before earlier) (address, error) {
	a, err := parseAddress(n.text, n.kind == saysTopic)
	if err != nil || strings.HasPrefix(n.text, "/") {
		return a, err
	}
	meant, err := n.read()
	if err == nil && meant == a && n.kind != unsaid {
		return a, nil
	}
	a.mayChange, meant.mayChange = true, true
	a.isGuess = a.isQueue() && (n.kind == unsaid || n.kind == hintsTopic)
	// A sender to an existing name does not wait, because a relay may send to thousands of them.
	if before == unseen && (!c.isInUse(a) || n.isSource && a.isGuess) {
		if err := c.srv.o.Router.CatchUp(c.Waits); err != nil {
			return a, err
		}
	}
	switch {
	case err == nil && a.isGuess && meant.key == a.key && meant.feed == "":
		return c.weigh(a, n, before == wasTopic || !meant.isQueue())
	case c.isInUse(a):
		if a.isQueue() {
			a.feed = meant.feed
		}
		return a, nil
	case err != nil:
		return a, err
	case meant.feed != "":
		return c.preferBoundQueue(meant), nil
	}
	return meant, nil
}

// weigh chooses between a queue and the topic of the same name, for a client that has not said
// which it means. isTopic means that the name's form or the link's history suggests the topic.
func (c *connection) weigh(asQueue address, n naming, isTopic bool) (address, error) {
	names, name := c.names(), asQueue.key
	stored := names.Find(name)
	if stored != nil && c.srv.o.Queues.IsTaken(stored) {
		return asQueue, nil
	}
	wasKnown := isTopic
	isTopic = isTopic || names.Reaches(name, queue.IsSubscription)
	isKey := !isTopic && names.IsKey(name)
	asTopic := topicAddress(name)
	asTopic.mayChange = true
	right := access.Put
	if n.isSource {
		right = access.Take
	}
	if err := c.Rights().Await(func(p *access.Principal) { // a missing answer from the login backend must not decide the address
		if stored == nil {
			p.May(access.Create|right, access.QueueNamed(name))
			p.May(right, access.QueueNamed(name))
		} else {
			p.May(right, access.Topic(stored))
		}
		if !n.isSource {
			mayPublishToTopic(p, name)
		}
	}); err != nil {
		return asQueue, err
	}
	// A new queue would delete messages that MQTT sessions have not read, and lock devices out of its
	// level. The name therefore becomes what it would be if a device had published first.
	if stored == nil && !isTopic && isFirstLevel(name) && names.IsLevelOfFilter(name) &&
		c.Rights().May(access.Create|right, access.QueueNamed(name)) {
		var err error
		if stored, err = names.CreateForMQTT(name); err != nil {
			return asQueue, err
		}
		stored.Audit(c.Waits, "create", nil, nil)
	}
	mayUse := stored != nil && c.Rights().May(right, access.Topic(stored))
	// Another client may be about to declare the queue, even if this one may not.
	mayUseLater := stored == nil && topic.CheckAMQPName(name) == nil && c.Rights().May(right, access.QueueNamed(name))

	// A binding may belong to an unrelated application. As a subscriber, a worker would lose jobs.
	// As a worker, a subscriber would starve the bound queue.
	if isKey && n.isSource && (mayUse || mayUseLater) {
		return asQueue, raise(wire.PreconditionFailed, "the address %.*q may mean a queue, or the key of a binding on %s; "+
			"prefix it with topic://, or with queue://, after which senders no longer reach the binding", nameShown, name, topicExchange)
	}
	// Choosing between the log's topic and the subscribers would lose messages if the choice is wrong.
	if mayUse && !n.isSource {
		if !isTopic && !hasOtherReaders(names, stored, n.key) || !mayPublishToTopic(c.Rights(), name) {
			return asQueue, nil
		}
		asTopic.isBoth, asTopic.isGuess = true, !isTopic
		return asTopic, nil
	}
	// An MQTT subscriber or a binding takes no job from a queue: the sender declares it, and then
	// reaches both. A sender that may not declare it is refused.
	needsQueue := mayUse && (isFirstLevel(name) || stored.IsDeclared()) || mayUseLater && !n.isSource
	if !isTopic && (needsQueue || !isKey && !names.IsFilter(name)) {
		return asQueue, nil
	}
	if stored == nil || !n.isSource {
		if !wasKnown {
			c.srv.o.log.Infof("connection %s: %.*q is treated as a topic, because it has subscribers and no queue", c.Name, nameShown, name)
		}
	} else if c.srv.shadowedLog.Due(time.Now(), time.Minute) {
		c.srv.o.log.Warnf("connection %s: a receiver subscribed to %.*q as a topic, so it will miss messages sent only to "+
			"the queue or Kafka topic of that name; prefix the address with queue:// or topic://", c.Name, nameShown, name)
	}
	return asTopic, nil
}

// isFirstLevel reports whether MQTT stores the messages of a name in the log's topic of that name.
func isFirstLevel(name string) bool {
	return !strings.Contains(name, ".") && string(message.HomeOf([]byte(name))) == name
}

// hasOtherReaders reports whether a name has subscribers that would miss a message which goes only
// to the log's topic of that name. MQTT's subscribers of a first level may read that topic.
func hasOtherReaders(names *exchange.Names, t *topic.Topic, key keying) bool {
	sessionsRead := isFirstLevel(t.Name) && (t.IsMQTT() || key != noKey && !t.IsClosedToMQTT())
	// A sender that only sets a group still means the subscribers of exactly that name.
	return names.HasBindings(t.Name) || !sessionsRead && names.HasSubscribers(t.Name) || key == groupKey && names.IsExactFilter(t.Name)
}

func mayPublishToTopic(p *access.Principal, key string) bool {
	return p.May(access.Publish, access.Exchange(topicExchange)) && p.MayUseKey(access.Publish, topicExchange, key)
}

// isInUse reports whether an address's name exists in the log, or its topic has a subscription.
func (c *connection) isInUse(a address) bool {
	names := c.names()
	if a.isQueue() {
		return names.Find(a.key) != nil
	}
	return names.IsKey(a.key) || strings.Contains(a.key, "://") && names.HasSubscribers(a.key)
}

// preferBoundQueue turns TOPIC::QUEUE into QUEUE if a queue of that name is bound to the topic.
func (c *connection) preferBoundQueue(a address) address {
	_, name, _ := strings.Cut(a.key, "::")
	if names := c.names(); names.Find(a.key) == nil && names.Reaches(a.feed, func(t *topic.Topic) bool { return t.Name == name }) {
		return address{key: name}
	}
	return a
}

// read interprets a plain name by its form, following Artemis and ActiveMQ Classic.
func (n naming) read() (address, error) {
	name, k := cutScheme(n.text, n.kind)
	if name == "" || name != n.text && strings.ContainsAny(name, ",?") || strings.Contains(name, ",topic://") {
		return address{}, raise(wire.NotImplemented,
			"the address %.*q must name one queue or topic; lists of destinations and options are not supported", nameShown, n.text)
	}
	switch of, q, _ := strings.Cut(name, "::"); {
	case of == "" || q == "" || k == saysTopic: // a topic's own name may contain two colons
	case q == of: // Artemis's full name of a plain queue
		return address{key: q, declares: true}, nil
	default:
		return address{key: name, declares: true, feed: of}, nil
	}
	if k == unsaid && (strings.HasPrefix(name, virtualTopics) || strings.HasPrefix(name, "jms.topic.") || n.isSource && hasWildcard(name)) {
		k = hintsTopic
	}
	if k == saysTopic || k == hintsTopic {
		if n.isSource {
			name = asPattern(name)
		}
		return topicAddress(name), nil
	}
	a := address{key: name, declares: true}
	if rest, ok := strings.CutPrefix(name, "Consumer."); ok {
		if _, of, _ := strings.Cut(rest, "."); strings.HasPrefix(of, virtualTopics) {
			a.feed = asPattern(of)
		}
	}
	return a, nil
}

// cutScheme removes a prefix such as topic://, which overrides what the client says otherwise.
func cutScheme(text string, k kind) (string, kind) {
	switch scheme, name, ok := strings.Cut(text, "://"); {
	case ok && (scheme == "topic" || scheme == "temp-topic" || scheme == "multicast"):
		return name, saysTopic
	case ok && (scheme == "queue" || scheme == "anycast"):
		return name, saysQueue
	}
	return text, k
}

func hasWildcard(name string) bool {
	return slices.ContainsFunc(strings.Split(asPattern(name), "."), func(word string) bool { return word == "*" || word == "#" })
}

// asPattern translates ActiveMQ Classic's wildcard for the rest of a name.
func asPattern(name string) string {
	if name == ">" || strings.HasSuffix(name, ".>") {
		return name[:len(name)-1] + "#"
	}
	return name
}

// meetTopic makes a queue warn if a client may have meant the topic of the same name.
func (c *connection) meetTopic(a address) {
	if !a.isGuess && !a.isBoth || !c.names().HasSubscribers(a.key) {
		return
	}
	if q, err := c.srv.o.Queues.Find(c.vhost, a.key, c.owner); err == nil {
		q.MeetTopic()
	}
}

// meetQueue is called for a message that has found no subscriber. A receiver that did not say what
// it meant may be waiting in a queue with the topic's name, and that queue then warns.
func (c *connection) meetQueue(a address) {
	if !a.isTopic || c.names().Find(a.key) == nil {
		return
	}
	q, err := c.srv.o.Queues.Find(c.vhost, a.key, c.owner)
	if err != nil {
		return
	}
	if why := queue.PurposeOf(q.Topic()); why == queue.ForLink || why == queue.ForMessage {
		q.MeetTopic()
	}
}
