package exchange

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logging"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// expectEmpty checks that no exchange or binding is left, in the store or in memory.
func (s *stand) expectEmpty() {
	s.t.Helper()
	if n := s.stored(routingPrefix) - s.stored(versionKey); n > 0 {
		s.t.Errorf("%d keys are left in the store", n)
	}
	s.inspect(func(m *mirror) {
		if n := len(m.sources) + len(m.destinations) + m.next.tries.len() + m.next.byID.len() + m.next.byKey.len(); n > 0 {
			s.t.Errorf("%d entries are left in memory", n)
		}
	})
}

func (s *stand) declareAutoDelete(name string) {
	s.must(s.Declare(s.t.Context(), Declaration{Namespace: "/", Name: name, Type: Topic, Durable: true, AutoDelete: true}))
}

func TestSweepFinishesInterruptedDeletions(t *testing.T) {
	t.Parallel()
	for name, firstStep := range map[string]func(*stand, *topic.Topic) error{
		"queue": func(s *stand, q *topic.Topic) error {
			return s.catalog(s.store).Delete(t.Context(), q) // this catalog knows of no router
		},
		"exchange": func(s *stand, _ *topic.Topic) error {
			x, err := s.find("/", "inner")
			s.must(err)
			return s.commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.Remove(x.key()), logstore.Remove(stampPrefix + x.id)}})
		},
		"binding": func(s *stand, q *topic.Topic) error {
			return s.commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.Remove(s.bindingsOf(idText(q.ID))[0])}})
		},
	} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " restart=", restart), func(t *testing.T) {
				s := newStand(t)
				q := s.queue("q")
				s.declareAutoDelete("outer")
				s.declareAutoDelete("inner")
				s.bind("inner", "q", "")
				s.must(s.Bind(t.Context(), Binding{Namespace: "/", Source: "outer", Destination: "inner", ToExchange: true}))
				s.must(s.Sweep(t.Context()))
				s.expect("q", "outer", "")
				if s.must(firstStep(s, q)); restart {
					s.restart()
				} else {
					s.must(s.Sweep(t.Context()))
				}
				s.expectEmpty()
			})
		}
	}
}

// Clients share an auto-delete exchange. It must not be deleted under a binding that succeeded.
func TestAutoDeleteNeverTakesANewBindingAlong(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	var clients sync.WaitGroup
	for _, name := range []string{"a", "b", "c"} {
		clients.Go(func() {
			for range 150 {
				q := s.queue(name)
				s.declareAutoDelete("x")
				err := s.Bind(t.Context(), Binding{Namespace: "/", Source: "x", Destination: name, Key: name})
				if !errors.As(err, new(*UnknownError)) {
					s.must(errors.Join(err, s.Sweep(t.Context())))
					s.expect(name, "x", name)
				}
				s.must(s.topics.Delete(t.Context(), q))
			}
		})
	}
	clients.Wait()
	s.expectEmpty()
}

func TestUnreadableKeysAreReportedAndKept(t *testing.T) {
	t.Parallel()
	s := newStand(t, "q")
	reports := 0
	s.log = logging.To(seed.Logger(func(string, ...any) { reports++ }))
	s.declare("x", Fanout)
	s.bind("x", "q", "")
	s.bind("amq.direct", "q", "k")
	s.must(s.Bind(t.Context(), Binding{Namespace: "/", Source: "amq.direct", Destination: "x", ToExchange: true}))
	s.must(s.commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.Put(exchangeKey("/", "x"), []byte{valueVersion + 1})}}))
	s.must(s.Sweep(t.Context()))
	s.expect("q", "amq.direct", "k")
	if err := s.Check(t.Context(), "/", "x"); err == nil || reports != 1 || s.stored(bindingPrefix) != 3 {
		t.Errorf("Check: %v; %d reports; %d bindings", err, reports, s.stored(bindingPrefix))
	}
}
