package queue

import (
	"errors"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore/racetest"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func (s *stand) captureInto(name string) {
	s.t.Helper()
	changes := []topic.Change{{Op: topic.Set, Name: topic.ConfigCaptureExchanges, Value: ".*"}}
	s.check(s.topics.Alter(s.t.Context(), s.topicNamed(name), changes))
}

func TestCaptureTopicCannotBeDeclaredAsAQueue(t *testing.T) {
	cutoverTest(t, func(s movingStand) {
		s.captureInto("a")
		d := Declaration{Namespace: "/", Name: "a", Durable: true}
		if _, err := s.v.Declare(s.t.Context(), d); !errors.As(err, new(*InequivalentError)) || !strings.Contains(err.Error(), "capture topic") {
			s.t.Errorf("declaring a queue: got %v", err)
		}
		s.declare("a", "x-queue-type", "stream")
		d.Passive = true
		s.check(racetest.ErrorOf(s.v.Declare(s.t.Context(), d)))
	})
}

func TestCutoverToACaptureWarnsOfOtherQueues(t *testing.T) {
	cutoverTest(t, func(s movingStand) {
		s.captureInto("a")
		moved, err := s.find("q").CutOver(s.t.Context(), toTopicA)
		s.check(err)
		if !strings.Contains(strings.Join(moved.Warnings, "\n"), "messages for other queues") {
			s.t.Errorf("got the warnings %q", moved.Warnings)
		}
	})
}

func TestCutoverToACaptureOfADelayQueueIsRefused(t *testing.T) {
	cutoverTest(t, func(s movingStand) {
		s.captureInto("a")
		s.declare("unrelated", "x-dead-letter-exchange", "amq.fanout")
		s.declare("delay", "x-dead-letter-exchange", "amq.direct")
		s.bindKeys("amq.topic", "delay", "b")
		s.expectRefusal(s.cutOver(toTopicA), `queue "delay" can dead-letter`)
		restricted := toTopicA
		restricted.MayName = func(*topic.Topic) bool { return false }
		s.expectRefusal(s.cutOver(restricted), "which another queue can dead-letter")
		narrow := []topic.Change{{Op: topic.Set, Name: topic.ConfigCaptureExchanges, Value: "direct|default"}}
		s.check(s.topics.Alter(s.t.Context(), s.topicNamed("a"), narrow))
		s.check(s.cutOver(toTopicA))

		s.declare("later", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "q")
		problems := s.v.MoveProblems(s.topicNamed("q"))
		if !strings.Contains(strings.Join(problems, "\n"), `queue "later" can dead-letter`) {
			s.t.Errorf("got the problems %q", problems)
		}
	})
}

func (s *stand) addExchange(name string, kind exchange.Type, args ...any) {
	s.check(s.v.router.Declare(s.t.Context(), exchange.Declaration{Namespace: "/", Name: name, Type: kind, Durable: true, Arguments: table(args...)}))
}

func (s *stand) chainExchanges(source, destination, key string) {
	s.check(s.v.router.Bind(s.t.Context(), exchange.Binding{Namespace: "/", Source: source, Destination: destination, ToExchange: true, Key: key}))
}

// The topic gets all publishes to the exchange "in", and "delay" dead-letters to amq.topic.
func TestCutoverRefusesEveryDetourThroughDeadLetters(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		refused bool
		prepare func(movingStand)
	}{
		"overlapping wildcards": {true, func(s movingStand) { s.bindKeys("in", "delay", "*.eu") }},
		"disjoint wildcards":    {false, func(s movingStand) { s.bindKeys("in", "delay", "mail.#") }},
		"another exchange":      {false, func(s movingStand) { s.bindKeys("amq.fanout", "delay", "") }},
		"the queue gets both":   {false, func(s movingStand) { s.bindKeys("in", "delay", "#"); s.bindKeys("in", "q", "job.*") }},
		"chain of exchanges": {true, func(s movingStand) {
			s.chainExchanges("in", "amq.headers", "#")
			s.chainExchanges("amq.headers", "in", "")
			s.bindKeys("amq.headers", "delay", "")
		}},
		"alternate exchange": {true, func(s movingStand) {
			s.addExchange("first", exchange.Direct, "alternate-exchange", "amq.fanout")
			s.chainExchanges("in", "first", "#")
			s.bindKeys("amq.fanout", "delay", "")
		}},
		"chain of queues": {true, func(s movingStand) {
			s.declare("first", "x-dead-letter-exchange", "amq.fanout", "x-dead-letter-routing-key", "job.late")
			s.bindKeys("in", "first", "mail")
			s.bindKeys("amq.fanout", "delay", "")
		}},
		"chain with another key": {false, func(s movingStand) {
			s.declare("first", "x-dead-letter-exchange", "amq.fanout", "x-dead-letter-routing-key", "mail")
			s.bindKeys("in", "first", "job.late")
			s.bindKeys("amq.fanout", "delay", "")
		}},
	} {
		for kind, feed := range map[string]func(movingStand){
			"capture": func(s movingStand) { s.set("a", topic.ConfigCaptureExchanges, "^in$") },
			"binding": func(s movingStand) { s.bindKeys("in", "a", "#") },
			"route":   func(s movingStand) { s.set("a", topic.ConfigRouteExchange, "in") },
		} {
			cutoverTest(t, func(s movingStand) {
				s.addExchange("in", exchange.Topic)
				s.declare("delay", "x-dead-letter-exchange", "amq.topic")
				s.bindKeys("amq.topic", "q", "job.*")
				feed(s)
				c.prepare(s)
				if err := s.cutOver(toTopicA); (err != nil) != c.refused || c.refused && !strings.Contains(err.Error(), "handled twice") {
					s.t.Errorf("%s, with a %s: got %v", name, kind, err)
				}
			})
		}
	}
}

func TestCaptureKeysCanExcludeADelayQueue(t *testing.T) {
	t.Parallel()
	cutoverTest(t, func(s movingStand) {
		s.captureInto("a")
		s.declare("delay", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "q")
		s.expectRefusal(s.cutOver(toTopicA), `exchange "amq.default" with key "delay"`)
		s.set("a", topic.ConfigCaptureKeys, "^q$")
		s.check(s.cutOver(toTopicA))
	})
}

// emitCaptured publishes a message whose body is its routing key.
func (s *stand) emitCaptured(x, key string) {
	to := exchange.Route{Publisher: access.Unrestricted("", "/")}
	s.check(s.v.router.Route("/", &message.Published{Exchange: []byte(x), RoutingKey: []byte(key), Body: []byte(key)}, &to))
	g := &publish.WriteBatch{Log: s.store, Gate: s.v}
	s.check(g.AddCaptured(to.Queues, to.Captures, &to.Message, s.clock.Load()))
	s.storeEvents(g)
}

var skippingInA = Cutover{Move: toTopicA.Move, Topics: toTopicA.Topics, SkipUnrouted: true}

func TestRollbackSkipsNothingThatARandomExchangeMayHaveRouted(t *testing.T) {
	t.Parallel()
	cutoverTest(t, func(s movingStand) {
		s.captureInto("a")
		s.declare("other")
		s.addExchange("dice", exchange.Random)
		s.chainExchanges("amq.fanout", "dice", "")
		s.bindKeys("dice", "q", "")
		s.bindKeys("dice", "other", "")
		s.check(s.cutOver(toTopicA))
		keys := strings.Split("abcdefghijklmnopqrst", "")
		for _, key := range keys {
			s.emitCaptured("amq.fanout", key)
			s.emitCaptured("", "other")
		}
		s.expectRefusal(s.rollBack(toTopicA), "a random exchange")
		done, err := s.find("q").RollBack(s.t.Context(), skippingInA)
		s.check(err)
		s.expectSentences(done.Warnings, "committed nothing", "20 of the copied records", `skipped 20 with exchange "" and routing key "other"`)
		s.expectInOrder("q", keys...)
	})
}

func TestRollbackSkipsNothingAfterARouteHasChanged(t *testing.T) {
	t.Parallel()
	for words, b := range map[string]exchange.Binding{
		`binding of "q" to exchange "amq.direct" with key "b"`: {Source: "amq.direct", Destination: "q", Key: "b"},
		`routing of exchange "hash"`:                           {Source: "hash", Destination: "other", Key: "1000000"},
		`routing of exchange "first"`:                          {Source: "first", Destination: "other", Key: "b"},
	} {
		cutoverTest(t, func(s movingStand) {
			s.captureInto("a")
			s.declare("other")
			s.addExchange("first", exchange.Direct, "alternate-exchange", "amq.direct")
			s.addExchange("hash", exchange.ConsistentHash)
			s.bindKeys("hash", "q", "1")
			s.check(s.cutOver(toTopicA))
			s.emitCaptured(b.Source, "b")
			s.emitCaptured("", "other")
			change, undo := s.v.router.Bind, s.v.router.Unbind
			if b.Namespace = "/"; b.Destination == "q" {
				change, undo = undo, change
			}
			s.check(change(s.t.Context(), b))
			s.expectRefusal(s.rollBack(skippingInA), words)
			s.check(undo(s.t.Context(), b))
			s.bindKeys("amq.direct", "q", "new") // an additional route loses nothing
			s.check(s.rollBack(skippingInA))
			s.expectInOrder("q", "b")
		})
	}
}

// Each route leads to the queue only for a part of the cutover.
func TestRollbackSkipsNothingThatATemporaryRouteBrought(t *testing.T) {
	t.Parallel()
	bind := func(b exchange.Binding) (add, remove func(movingStand)) {
		b.Namespace = "/"
		return func(s movingStand) { s.check(s.v.router.Bind(s.t.Context(), b)) },
			func(s movingStand) { s.check(s.v.router.Unbind(s.t.Context(), b)) }
	}
	toQueue, fromQueue := bind(exchange.Binding{Source: "plain", Destination: "q", Key: "b"})
	toExchange, fromExchange := bind(exchange.Binding{Source: "plain", Destination: "amq.direct", ToExchange: true, Key: "b"})
	toOther, fromOther := bind(exchange.Binding{Source: "first", Destination: "other", Key: "b"})
	for name, c := range map[string]struct {
		source      string
		open, close func(movingStand)
	}{
		"a binding":             {"plain", toQueue, fromQueue},
		"an exchange's binding": {"plain", toExchange, fromExchange},
		"an alternate exchange": {"first", fromOther, toOther},
	} {
		t.Run(name, func(t *testing.T) {
			cutoverTest(t, func(s movingStand) {
				s.captureInto("a")
				s.declare("other")
				s.addExchange("plain", exchange.Direct)
				s.addExchange("first", exchange.Direct, "alternate-exchange", "amq.direct")
				toOther(s)
				s.check(s.cutOver(toTopicA))
				c.open(s)
				s.emitCaptured(c.source, "b")
				s.emitCaptured("", "other")
				c.close(s)
				s.expectRefusal(s.rollBack(skippingInA), "for a part of the cutover")
				if problems := s.v.MoveProblems(s.topicNamed("q")); strings.Contains(strings.Join(problems, ""), "restore it") {
					s.t.Errorf("a route that the cutover never had is reported: %q", problems)
				}
				c.open(s)
				if c.source == "first" { // its two routings exclude each other
					s.expectRefusal(s.rollBack(skippingInA), "-unrouted copy")
					return
				}
				s.check(s.rollBack(skippingInA))
				s.expectInOrder("q", "b")
			})
		})
	}
}

func TestCutoverToOverlappingTopicsNeedsForce(t *testing.T) {
	t.Parallel()
	cutoverTest(t, func(s movingStand) {
		s.createAs(topic.ImplicitKafka, "twin", 1)
		s.bindKeys("amq.direct", "twin", "a")
		both := Cutover{Move: toTopicA.Move, Topics: []string{"a", "twin"}}
		s.expectRefusal(s.cutOver(both), "gets them twice")
		both.Force = true
		s.check(s.cutOver(both))
	})
	for _, source := range []string{"amq.topic", "behind"} {
		cutoverTest(t, func(s movingStand) {
			s.addExchange("behind", exchange.Topic)
			s.chainExchanges("amq.topic", "behind", "#")
			s.createAs(topic.ImplicitKafka, "twin", 1)
			s.bindKeys("amq.topic", "a", "order.*")
			s.bindKeys(source, "twin", "*.paid")
			s.expectRefusal(s.cutOver(Cutover{Move: toTopicA.Move, Topics: []string{"a", "twin"}}), "gets them twice")
		})
	}
}
