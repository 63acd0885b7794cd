package exchange

import (
	"encoding/binary"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// stand is a router on a log in memory. Its methods use the namespace "/".
type stand struct {
	*Router
	t   testing.TB
	fs  *vfs.Mem
	ids atomic.Uint64
}

func newStand(t testing.TB, queues ...string) *stand {
	s := &stand{t: t, fs: vfs.NewMem()}
	s.start()
	t.Cleanup(func() { s.must(s.store.Close()) })
	for _, name := range queues {
		s.queue(name)
	}
	return s
}

func (s *stand) nextID() (id topic.ID) {
	binary.BigEndian.PutUint64(id[:], s.ids.Add(1))
	return id
}

func (s *stand) catalog(store *logstore.Store) *topic.Catalog {
	return topic.Open(topic.Options{Store: store, Now: time.Now, NewID: s.nextID})
}

func (s *stand) start() {
	store, err := logstore.Open(logstore.Options{Dir: "log", FS: s.fs, SegmentBytes: 1 << 20})
	s.must(err)
	s.Router, err = Open(s.t.Context(), Options{Topics: s.catalog(store), NewID: s.nextID, Logger: seed.Logger(s.t.Errorf)})
	s.must(err)
}

func (s *stand) restart() {
	s.must(s.store.Close())
	s.start()
}

func (s *stand) must(err error) {
	if err != nil {
		s.t.Helper()
		s.t.Fatal(err)
	}
}

func (s *stand) queue(name string) *topic.Topic {
	q, err := s.topics.Create(s.t.Context(), topic.Spec{Namespace: "/", Name: name, Partitions: 1, Durable: true})
	s.must(err)
	return q
}

func (s *stand) declare(name string, kind Type, arguments ...any) {
	s.must(s.Declare(s.t.Context(), Declaration{Namespace: "/", Name: name, Type: kind, Durable: true, Arguments: fields(arguments...)}))
}

func (s *stand) bind(source, queue, key string, arguments ...any) Binding {
	b := Binding{Namespace: "/", Source: source, Destination: queue, Key: key, Arguments: fields(arguments...)}
	s.must(s.Bind(s.t.Context(), b))
	return b
}

// route returns the sorted names of a message's queues.
func (s *stand) route(exchange, key string, headers ...any) string {
	var to Route
	s.must(s.Route("/", published(exchange, key, headers...), &to))
	return queueNames(&to)
}

func (s *stand) expect(want, exchange, key string, headers ...any) {
	s.t.Helper()
	if got := s.route(exchange, key, headers...); got != want {
		s.t.Errorf("exchange %q routes key %q with headers %v to %q, want %q", exchange, key, headers, got, want)
	}
}

// stored counts the store's keys with a prefix.
func (s *stand) stored(prefix string) (n int) {
	s.store.Scan(prefix, func(string, []byte) bool { n++; return true })
	return n
}

func queueNames(to *Route) string {
	var names []string
	for _, q := range to.Queues {
		names = append(names, q.Name)
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

func published(exchange, key string, headers ...any) *message.Published {
	m := &message.Published{Exchange: []byte(exchange), RoutingKey: []byte(key)}
	if len(headers) > 0 {
		m.Properties = fields(headers...).AppendTo(binary.BigEndian.AppendUint16(nil, message.FlagHeaders))
	}
	return m
}

// fields makes a table of names and values.
func fields(pairs ...any) message.Table {
	var b message.TableBuilder
	for pair := range slices.Chunk(pairs, 2) {
		switch name := pair[0].(string); v := pair[1].(type) {
		case nil:
			b.Void(name)
		case int:
			b.Int64(name, int64(v))
		case []string:
			b.OpenArray(name)
			for _, text := range v {
				b.Text("", text)
			}
			b.Close()
		default:
			b.Text(name, v.(string))
		}
	}
	t, err := b.Table()
	if err != nil {
		panic(err)
	}
	return t
}
