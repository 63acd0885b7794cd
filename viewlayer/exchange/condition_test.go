package exchange

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

func TestEachBindingHasItsOwnSelector(t *testing.T) {
	t.Parallel()
	for _, kind := range []Type{Topic, Direct, Fanout, Headers} {
		s := newStand(t, "large", "odd", "rest")
		s.declare("other", Fanout)
		s.declare("x", kind, argAlternate, "other")
		s.bind("other", "rest", "")
		s.bind("x", "large", "k", ArgSelector, "n > 10")
		negative := s.bind("x", "large", "k", ArgSelector, "n < -10")
		s.bind("x", "odd", "k", ArgSQLFilter, "a.n % 2 = 1")
		s.restart()
		for n, want := range map[int]string{11: "large odd", 12: "large", -12: "large", 1: "odd", 2: "rest"} {
			s.expect(want, "x", "k", "n", n)
		}
		s.expect("rest", "x", "k")
		if e, err := s.Explain("/", published("x", "k", "n", -12)); len(e.Bindings) != 1 || !negative.Equals(e.Bindings[0]) {
			t.Errorf("%s: the explanation has the bindings %v, %v", kind, e.Bindings, err)
		}

		all := s.bind("x", "large", "k")
		s.expect("large", "x", "k", "n", 2)
		s.must(errors.Join(s.Unbind(t.Context(), all), s.Unbind(t.Context(), negative)))
		s.expect("rest", "x", "k", "n", -12)
		s.expect("large", "x", "k", "n", 12)
	}
}

func TestSelectorsWithEquationsAreFoundBelowTheirKeys(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		kind         Type
		pattern, key string
	}{{Topic, "a.*", "a.b"}, {Topic, "#", ".."}, {Topic, "", ""}, {Direct, ".", "."}, {Fanout, "", "."}, {Headers, "", ""}} {
		s := newStand(t, "one", "both", "either")
		s.declare("x", c.kind)
		s.bind("x", "one", c.pattern, ArgSelector, "n = 1.0")
		both := s.bind("x", "both", c.pattern, ArgSelector, "n = 1 AND (colour = 'red' AND size > 2)")
		s.bind("x", "either", c.pattern, ArgSelector, "n = 2 OR colour = 'red'")
		s.expect("both either one", "x", c.key, "n", "1", "colour", "red", "size", 3)
		s.expect("either one", "x", c.key, "n", 1, "colour", "red", "size", 2)
		s.expect("", "x", c.key, "n", 3)
		s.must(s.Unbind(t.Context(), both))
		s.expect("either one", "x", c.key, "n", 1, "colour", "red", "size", 3)
		if c.kind == Direct || c.pattern == "a.*" {
			s.expect("", "x", "a", "n", 1)
		}
	}
}

func TestSelectorsSeeTheMessagesOfEveryProtocol(t *testing.T) {
	t.Parallel()
	s := newStand(t, "q")
	s.bind("amq.topic", "q", "#", ArgSelector, "n > 10")
	var to Route // one for all, so that no message is judged by its predecessor
	for n, want := range map[string]string{"9": "", "11": "q"} {
		var forMQTT, forKafka message.Converter
		var fromMQTT message.Published
		headers := []record.RecordHeader{{Key: []byte("n"), Value: []byte(n)}}
		forMQTT.Republish(&message.MQTT{Topic: []byte("a/b"), User: headers}, &fromMQTT)
		fromKafka := forKafka.ToPublished(recordWith(t, headers), 1, true)
		fromKafka.Exchange = topicExchange
		for _, m := range []*message.Published{&fromMQTT, &fromKafka, published("amq.topic", "k", "n", n)} {
			for way, route := range map[string]func() error{
				"published": func() error { return s.Route("/", m, &to) },
				"dead":      func() error { _, err := s.RouteDeadLetter("/", m, &to); return err },
				"delayed":   func() error { return s.RouteDelayed("/", "amq.topic", m, s.nextID(), &to) },
			} {
				if s.must(route()); queueNames(&to) != want {
					t.Errorf("a %s message with the properties %q goes to %q, want %q", way, m.Properties, queueNames(&to), want)
				}
			}
		}
	}
}

func recordWith(t *testing.T, headers []record.RecordHeader) record.Record {
	b := record.NewBuilder()
	b.Append(1, nil, []byte("body"), headers)
	batch, err := b.Build()
	it := batch.Iter(&record.Scratch{})
	if !it.Next() {
		t.Fatal(err, it.Err())
	}
	return it.Record()
}

func TestABindingLeavesOutItsLocalSender(t *testing.T) {
	t.Parallel()
	s := newStand(t, "connection", "client")
	for name, local := range map[string]message.Sender{"connection": {Connection: "c1"}, "client": {Client: "ann"}} {
		var b message.TableBuilder
		Exclude(&b, local)
		arguments, _ := b.Table()
		s.must(s.Bind(t.Context(), Binding{Namespace: "/", Source: "amq.topic", Destination: name, Arguments: arguments}))
	}
	for from, want := range map[*message.Sender]string{
		{Connection: "c1", Client: "ann"}: "", {Connection: "c2", Client: "ann"}: "connection", {Connection: "c1"}: "client",
		{Connection: "ann", Client: "c1"}: "client connection", nil: "client connection",
	} {
		var to Route
		if s.must(s.Route("/", &message.Published{Exchange: topicExchange, Sender: from}, &to)); queueNames(&to) != want {
			t.Errorf("a message of %v goes to %q, want %q", from, queueNames(&to), want)
		}
	}
}

func TestUnusableSelectorsAreRefusedWithTheCause(t *testing.T) {
	t.Parallel()
	s := newStand(t, "q")
	for _, c := range []struct {
		kind      Type
		arguments message.Table
		want      string
	}{
		{Topic, fields(ArgSelector, "n >"), "invalid arg 'x-selector': at character 4"},
		{Topic, fields(ArgSQLFilter, "p.n = 1"), "invalid arg 'x-sql-filter': at character 1"},
		{Topic, fields(ArgSelector, 1), "expected a string"},
		{Random, fields(ArgSelector, "n = 1"), "needs an exchange of the type"},
	} {
		s.declare(string(c.kind), c.kind)
		b := Binding{Namespace: "/", Source: string(c.kind), Destination: "q", Arguments: c.arguments}
		for _, err := range []error{s.Bind(t.Context(), b), b.CheckFrom(Declaration{Type: c.kind})} {
			if !errors.As(err, new(*ArgumentError)) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		}
	}
	s.bind("amq.headers", "q", "", argMatch, "all-with-x", ArgSelector, "no selector")
	s.expect("q", "amq.headers", "", ArgSelector, "no selector")
}

func TestBindingsFromBeforeSelectorsKeepTheirMeaning(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"n = 1", "no selector"} {
		s := newStand(t, "q")
		s.bind("amq.topic", "q", "other")
		b := Binding{Namespace: "/", Source: "amq.topic", Destination: "q", Key: "k", Arguments: fields(ArgSelector, text)}
		_, key, _, err := s.resolve(t.Context(), &b)
		s.must(err)
		raw, err := encodeBinding(Topic, &b, false)
		s.must(errors.Join(err, s.commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.Put(key, raw)}})))
		s.Router, err = Open(t.Context(), Options{Topics: s.topics, NewID: s.nextID, Logger: seed.Logger(t.Logf)})
		s.must(errors.Join(err, s.Bind(t.Context(), b))) // its application starts again
		s.expect("q", "amq.topic", "k", "n", 2)
		s.must(s.Unbind(t.Context(), b))
		s.expect("", "amq.topic", "k", "n", 1)
	}
}

// BenchmarkRouteAmongSelectors has 1,000 selectors. The index finds an equation, and no range.
func BenchmarkRouteAmongSelectors(b *testing.B) {
	for _, c := range [][2]string{{"equation", "region = 'eu' AND n = %d"}, {"range", "n BETWEEN %d AND %[1]d"}} {
		b.Run(c[0], func(b *testing.B) {
			s := newStand(b)
			for i := range 1000 {
				s.bind("amq.topic", s.queue(fmt.Sprint(i)).Name, "k", ArgSelector, fmt.Sprintf(c[1], i))
			}
			var to Route
			m := published("amq.topic", "k", "region", "eu", "n", 500)
			b.ReportAllocs()
			for b.Loop() {
				if s.must(s.Route("/", m, &to)); len(to.Queues) != 1 {
					b.Fatal(queueNames(&to))
				}
			}
		})
	}
}

func TestWhatAnotherBrokerHasRoutedMustMeetASelector(t *testing.T) {
	t.Parallel()
	s := newStand(t, "q")
	q, err := s.topics.Find("/", "q")
	s.must(err)
	for _, step := range []struct{ selector, want string }{
		{"1 = 2", "false true"}, {"2 = 3", "false true"}, {"1 = 1", "true true"},
	} {
		var arguments message.TableBuilder
		arguments.Text(ArgSelector, step.selector)
		b := Binding{Namespace: "/", Source: "amq.fanout", Destination: "q"}
		b.Arguments, err = arguments.Table()
		s.must(err)
		s.must(s.Bind(t.Context(), b))
		selects := s.Selecting(q)
		if got := fmt.Sprint(selects(&message.Published{Exchange: []byte("amq.fanout")}), selects(&message.Published{})); got != step.want {
			t.Errorf("with %s too, a routed and an addressed message get %s", step.selector, got)
		}
	}
}
