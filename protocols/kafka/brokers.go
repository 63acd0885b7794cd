package kafka

import (
	"net"
	"slices"
	"sync"

	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Broker is a node that clients can use. All nodes have all records and serve every partition, so
// leadership only decides which node a client asks first.
type Broker struct {
	ID   int32
	Host string
	Port int32
	Rack string // empty if the node has no rack
}

// brokers returns the live nodes in id order, with the addresses for the connection's client.
func (s *Server) brokers(conn net.Conn) []Broker {
	if s.opts.Brokers != nil {
		return s.opts.Brokers(conn)
	}
	host, port := s.opts.Advertise(conn)
	return []Broker{{ID: s.opts.NodeID, Host: host, Port: port}}
}

// isClustered reports whether other nodes write to the same log, so that this node may lag
// slightly.
func (s *Server) isClustered() bool { return s.opts.Brokers != nil }

// layout holds the leaders and coordinators for one response.
type layout struct {
	epoch   int32 // the epoch of all leaders
	brokers []Broker
	ids     []int32 // the brokers that lead partitions, in ascending order
	topics  *topic.Catalog

	coordinators []int32 // ids, plus the brokers that are unreachable

	mu       sync.Mutex
	assigned map[topic.ID][]int32 // the leaders of the requested topics; see leaders.go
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

// advisedLayout returns the layout that is sent to clients. A partitioned node leads nothing in it,
// but stays a broker, because the others may be dead and librdkafka can deadlock when it reaches no
// broker. Every node serves every partition, so this needs no agreement and no new epoch.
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

func (l *layout) coordinator(namespace, key string) Broker {
	id := group.CoordinatorOf(l.coordinators, namespace, key)
	return l.brokers[slices.IndexFunc(l.brokers, func(b Broker) bool { return b.ID == id })]
}
