package kafka

import (
	"net"
	"slices"
	"sync"

	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Broker is a node that clients can use. All nodes have all records and serve every partition, so
// leadership says only whom a client asks first.
type Broker struct {
	ID   int32
	Host string
	Port int32
	Rack string // empty: none
}

// brokers returns the live nodes, by their ids, as the client behind the connection reaches them.
func (s *Server) brokers(conn net.Conn) []Broker {
	if s.opts.Brokers != nil {
		return s.opts.Brokers(conn)
	}
	host, port := s.opts.Advertise(conn)
	return []Broker{{ID: s.opts.NodeID, Host: host, Port: port}}
}

// isClustered reports whether other nodes change the same log, so that what is here may be a little
// behind.
func (s *Server) isClustered() bool { return s.opts.Brokers != nil }

// layout is who leads what. It is made for one answer.
type layout struct {
	epoch   int32 // of all leaders
	brokers []Broker
	ids     []int32 // of those that lead, ascending
	topics  *topic.Catalog

	coordinators []int32 // ids, and the brokers that are unreachable

	mu    sync.Mutex
	dealt map[topic.ID][]int32 // the leaders of the topics that were asked for; see leaders.go
}

func (s *Server) layout(conn net.Conn) *layout {
	// The epoch is read first. A client that got an old leader with a new epoch would ignore a
	// redirect.
	l := &layout{epoch: s.opts.LeaderEpoch(), brokers: s.brokers(conn), topics: s.opts.Topics}
	var ids []int32
	for _, b := range l.brokers {
		ids = append(ids, b.ID)
	}
	l.ids, l.coordinators = ids, ids
	return l
}

// advisedLayout is the layout that clients are told. A node that is cut off leads nothing in it,
// but stays a broker: the others may be dead, and librdkafka can deadlock when it reaches no
// broker. Every node serves every partition, so such advice needs no agreement and no new epoch.
func (s *Server) advisedLayout(conn net.Conn) *layout {
	l, successors := s.layout(conn), s.takenOverBy()
	ids := slices.DeleteFunc(slices.Clone(l.ids), func(id int32) bool { return !slices.Contains(successors, id) })
	if len(ids) > 0 {
		l.coordinators = ids
	} else if s.opts.Unreachable != nil {
		lost := s.opts.Unreachable()
		ids = slices.DeleteFunc(slices.Clone(l.ids), func(id int32) bool { return slices.Contains(lost, id) })
	}
	if len(ids) > 0 && len(ids) < len(l.ids) {
		l.ids = ids
	}
	return l
}

// has reports whether the broker can lead or coordinate.
func (l *layout) has(id int32) bool { return slices.Contains(l.ids, id) }

// coordinator returns who coordinates a group.
func (l *layout) coordinator(namespace, key string) Broker {
	id := group.CoordinatorOf(l.coordinators, namespace, key)
	return l.brokers[slices.IndexFunc(l.brokers, func(b Broker) bool { return b.ID == id })]
}
