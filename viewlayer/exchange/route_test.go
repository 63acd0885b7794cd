package exchange

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestDefaultExchangeLeadsToTheQueueOfTheKey(t *testing.T) {
	t.Parallel()
	s := newStand(t, "orders", "audit")
	s.expect("orders", "", "orders")
	s.expect("", "", "nowhere")
	s.expect("audit orders", "", "orders", "CC", []string{"audit", "orders", "nowhere"})
	s.declare("x", Direct, "alternate-exchange", "")
	s.expect("orders", "x", "orders")
}

func TestNamespacesAreSeparate(t *testing.T) {
	t.Parallel()
	s := newStand(t, "q")
	s.declare("x", Fanout)
	s.bind("amq.fanout", "q", "")
	var to Route
	for _, name := range []string{"", "amq.fanout"} {
		if err := s.Route("v", published(name, "q"), &to); err != nil || len(to.Queues) > 0 {
			t.Errorf("exchange %q routes to %q, %v", name, queueNames(&to), err)
		}
	}
	fails[*UnknownError](t, s.Route("v", published("x", ""), &to))
}

func fails[E error](t *testing.T, err error) {
	t.Helper()
	if want, ok := errors.AsType[E](err); !ok {
		t.Errorf("got %v, want a %T", err, want)
	}
}

func TestInputOverTheLimitsIsRefused(t *testing.T) {
	t.Parallel()
	s, ctx := newStand(t, "q"), t.Context()
	long, large := strings.Repeat("k", 256), fields("a", strings.Repeat("v", argumentsMax))
	s.bind("amq.topic", "q", long[1:])
	s.expect("q", "amq.topic", long[1:])
	fails[*ArgumentError](t, s.Route("/", published("amq.topic", long), new(Route)))
	fails[*ArgumentError](t, s.Bind(ctx, Binding{Namespace: "/", Source: "amq.topic", Destination: "q", Key: long}))
	fails[*ArgumentError](t, s.Bind(ctx, Binding{Namespace: "/", Source: "amq.topic", Destination: "q", Arguments: large}))
	fails[*ArgumentError](t, s.Declare(ctx, Declaration{Namespace: "/", Name: long, Type: Direct}))
	fails[*ArgumentError](t, s.Declare(ctx, Declaration{Namespace: "/", Name: "x", Type: Direct, Arguments: large}))
}

func TestInternalTopicCannotBeReached(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	_, err := s.topics.Create(t.Context(), topic.Spec{Namespace: "/", Name: "__own", Partitions: 1, Internal: true})
	s.must(err)
	fails[*InternalTopicError](t, s.Route("/", published("", "__own"), new(Route)))
	fails[*InternalTopicError](t, s.Bind(t.Context(), Binding{Namespace: "/", Source: "amq.topic", Destination: "__own"}))
}

// expectShares routes 4,000 keys, checks how they spread, and returns the queue of each.
func (s *stand) expectShares(exchange string, want map[string]int) (queues []string) {
	s.t.Helper()
	got := map[string]int{}
	for i := range 4000 {
		queues = append(queues, s.route(exchange, fmt.Sprint(i)))
		got[queues[i]]++
	}
	for name, n := range got {
		if n < want[name]*85/100 || n > want[name]*115/100 {
			s.t.Fatalf("the queues got %v messages, want about %v", got, want)
		}
	}
	return queues
}

func TestConsistentHashSpreadsByWeightAndMovesFewKeys(t *testing.T) {
	t.Parallel()
	s := newStand(t, "a", "b", "c")
	s.declare("x", ConsistentHash)
	s.expect("", "x", "k")
	s.bind("x", "a", "1")
	s.bind("x", "b", "3")
	before := s.expectShares("x", map[string]int{"a": 1000, "b": 3000})
	s.restart()
	s.bind("x", "c", "1")
	for i, now := range s.expectShares("x", map[string]int{"a": 800, "b": 2400, "c": 800}) {
		if now != before[i] && now != "c" {
			t.Fatalf("key %d moved from %s to %s", i, before[i], now)
		}
	}
}

func TestConsistentHashRoutesByHeaderOrProperty(t *testing.T) {
	t.Parallel()
	s := newStand(t, "a", "b")
	for name, flag := range map[string]uint16{
		"user": message.FlagHeaders, "correlation_id": message.FlagCorrelationID,
		"message_id": message.FlagMessageID, "timestamp": message.FlagTimestamp,
	} {
		argument := "hash-property"
		if flag == message.FlagHeaders {
			argument = "hash-header"
		}
		s.declare(name, ConsistentHash, argument, name)
		s.bind(name, "a", "1")
		s.bind(name, "b", "1")
		queues, pairs := map[string]bool{}, map[string]bool{}
		for i := range 200 {
			value := i % 20
			id := []byte{byte(value)}
			p := message.Properties{Flags: flag, Headers: fields("user", value), CorrelationID: id, MessageID: id, Timestamp: uint64(value)}
			encoded, err := p.AppendTo(nil)
			s.must(err)
			m, to := published(name, fmt.Sprint(i)), new(Route)
			m.Properties = encoded
			s.must(s.Route("/", m, to))
			queues[queueNames(to)], pairs[fmt.Sprint(value, queueNames(to))] = true, true
		}
		if len(queues) != 2 || len(pairs) != 20 || s.route(name, "without it") == "" {
			t.Errorf("by %s, 20 values go to %v", name, pairs)
		}
	}
}

func TestRandomExchangePicksOneQueue(t *testing.T) {
	t.Parallel()
	s := newStand(t, "a", "b")
	s.declare("x", Random)
	s.expect("", "x", "")
	s.bind("x", "a", "")
	s.bind("x", "b", "ignored")
	s.expectShares("x", map[string]int{"a": 2000, "b": 2000})
}
