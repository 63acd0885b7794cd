package amqp

import (
	"fmt"
	"testing"

	client "github.com/rabbitmq/amqp091-go"
)

func TestTopicExchangeMatchesWords(t *testing.T) {
	t.Parallel()
	keys := []string{"", ".", "a", "a.", "a.b", "a..b", "a.c.b", "a.c.c.b", "b", "ab"}
	patterns := map[string][]string{
		"": {""}, "#": keys, "#.#": keys, "a*": nil,
		"*":     {"a", "b", "ab"},
		"*.*":   {".", "a.", "a.b"},
		"a.*.b": {"a..b", "a.c.b"},
		"a.#.b": {"a.b", "a..b", "a.c.b", "a.c.c.b"},
		"#.c.#": {"a.c.b", "a.c.c.b"},
		"b.#":   {"b"},
	}
	a := newBroker(t).app("all").confirming()
	for pattern := range patterns {
		declare(t, a.Channel, "q"+pattern)
		a.bind("amq.topic", "q"+pattern, pattern, nil)
		a.bind("amq.topic", "all", pattern, nil)
	}
	for _, key := range keys {
		a.send("amq.topic", key, nil)
	}
	for pattern, want := range patterns {
		a.holds("q"+pattern, want...)
	}
	a.holds("all", keys...)
}

func TestHeadersExchangeMatchesAllOrAny(t *testing.T) {
	t.Parallel()
	type table = client.Table
	a := newBroker(t).app("q").confirming()
	for _, c := range []struct {
		binding, headers table
		want             bool
	}{
		{nil, nil, true},
		{table{"x-match": "any"}, table{"a": 1}, false},
		{table{"a": 1, "b": 2}, table{"a": 1}, false},
		{table{"a": 1, "b": 2}, table{"a": 1, "b": 2, "c": 3}, true},
		{table{"x-match": "any", "a": 1, "b": 2}, table{"a": 0, "b": 2}, true},
		{table{"x-match": "all", "x-a": 1}, nil, true},
		{table{"x-match": "any", "x-a": 1}, table{"x-a": 1}, false},
		{table{"x-match": "all-with-x", "x-a": 1}, nil, false},
		{table{"x-match": "all-with-x", "x-a": 1}, table{"x-a": 1}, true},
		{table{"x-match": "any-with-x", "x-a": 1, "b": 2}, table{"x-a": 1}, true},
		{table{"a": nil}, table{"a": "anything"}, true},
		{table{"a": nil}, table{"b": nil}, false},
		{table{"a": int16(1)}, table{"a": int64(1)}, true},
		{table{"a": float32(0.5)}, table{"a": 0.5}, true},
		{table{"a": "v"}, table{"a": []byte("v")}, true},
		{table{"a": 1}, table{"a": "1"}, false},
		{table{"a": true}, table{"a": false}, false},
		{table{"a": []any{"v", table{"n": 1}}}, table{"a": []any{"v", table{"n": 1}}}, true},
		{table{"a": []any{"v", table{"n": 1}}}, table{"a": []any{"v", table{"n": 2}}}, false},
	} {
		a.bind("amq.headers", "q", "", c.binding)
		if got := a.send("amq.headers", "ignored", c.headers); got != c.want {
			t.Errorf("binding %v matches %v: %v", c.binding, c.headers, got)
		}
		a.ok(a.QueueUnbind("q", "", "amq.headers", c.binding))
	}
}

func TestUnbindTakesTheOneBindingWithEqualArguments(t *testing.T) {
	t.Parallel()
	a := newBroker(t).app("q").confirming()
	a.bind("amq.direct", "", "", nil) // both stand for the queue that was declared last
	a.bind("amq.direct", "q", "q", nil)
	a.bind("amq.direct", "q", "q", client.Table{"n": 1})
	for i, args := range []client.Table{{"n": 2}, {"n": 1}, nil} {
		a.ok(a.QueueUnbind("q", "q", "amq.direct", args))
		if a.send("amq.direct", "q", nil) != (i < 2) || a.send("amq.direct", "", nil) {
			t.Errorf("wrong routes after unbinding %v", args)
		}
	}
}

func TestCycleOfExchangesDeliversOnce(t *testing.T) {
	t.Parallel()
	a := newBroker(t).app("both", "far").confirming()
	a.exchange("x", "fanout", nil)
	a.ok(a.ExchangeDeclare("y", "direct", true, false, true, false, nil))
	for _, ends := range [][2]string{{"x", "y"}, {"y", "x"}, {"x", "x"}} {
		a.ok(a.ExchangeBind(ends[0], "k", ends[1], false, nil))
		a.bind(ends[0], "both", "k", nil)
	}
	a.bind("y", "far", "k", nil)
	a.send("x", "k", nil)
	if d := a.get("far"); d.Exchange != "x" || d.RoutingKey != "k" {
		t.Errorf("delivered as from %q with key %q", d.Exchange, d.RoutingKey)
	}
	a.ok(a.ExchangeUnbind("y", "k", "x", false, nil))
	a.send("x", "k", nil)
	a.holds("both", "k", "k")
	a.holds("far")
}

func TestAlternateExchangesTakeWhatNoBindingMatches(t *testing.T) {
	t.Parallel()
	a := newBroker(t).app("first", "last").confirming()
	for i := range 3 {
		a.exchange(fmt.Sprint("x", i), "direct", client.Table{"alternate-exchange": fmt.Sprint("x", (i+1)%3)})
		if a.send("x0", "a", nil) {
			t.Error("routed by alternates that end nowhere, or in a cycle")
		}
	}
	a.bind("x0", "first", "a", nil)
	a.ok(a.ExchangeBind("amq.fanout", "dead end", "x0", false, nil))
	for _, key := range []string{"a", "b", "dead end"} {
		a.bind("x2", "last", key, nil)
		if routed := a.send("x0", key, nil); routed == (key == "dead end") {
			t.Errorf("key %q is routed: %v", key, routed)
		}
	}
	a.holds("first", "a")
	a.holds("last", "b")
}

func TestCCAndBCCAreRoutedByTheExchange(t *testing.T) {
	t.Parallel()
	queues := []string{"to", "cc", "bcc"}
	a := newBroker(t).app(queues...).confirming()
	for _, q := range queues {
		a.bind("amq.topic", q, q+".#", nil)
	}
	for _, exchange := range []string{"amq.topic", ""} {
		a.send(exchange, "to", client.Table{"CC": []any{nil, 5, "cc", "to"}, "BCC": []any{"bcc", "cc"}})
		for _, q := range queues {
			if d := a.get(q); d.RoutingKey != "to" || d.MessageCount != 0 || d.Headers["CC"] == nil || d.Headers["BCC"] != nil {
				t.Errorf("queue %s has %+v", q, d)
			}
		}
	}
}
