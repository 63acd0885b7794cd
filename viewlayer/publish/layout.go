package publish

import (
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// layout is how a write batch stores a message for several queues. With mixed, the total size
// depends on the order of all messages. With copied and shared, it can be summed batch by batch, so
// the broker knows in advance whether a Kafka transaction will fit.
type layout uint8

const (
	mixed  layout = iota // shouldShare decides
	copied               // each queue gets a copy: many bytes, and one append for each partition
	shared               // the queues share the record: few bytes, and appends at each change of the route
)

// reserve returns the free space required before a message is converted. It is 0 for the copied and
// shared layouts: their size was already checked, and an estimate could wrongly reject the message.
func (g *WriteBatch) reserve(m *message.Published) int {
	if g.layout != mixed {
		return 0
	}
	return estimate(m)
}

// recordGrowth is how much longer a record can be in another batch: its timestamp and offset are
// varints that count from the batch's first record, and its length is a varint too.
const recordGrowth = 9 + 3 + 1

// sizeMeter measures the routed messages of one Kafka batch in both the copied and the shared
// layout, and adds the sizes to the Kafka transaction's total.
type sizeMeter struct {
	*routedTotal
	alone    bool                      // the next record needs a batch of its own; see candidate
	newest   map[logstore.Shard]uint64 // routeOf each shard's last record; 0 if it has its own batch
	overlaps bool                      // a shard needs more than one batch
	routes   uint64                    // the sum of the route digests
	appends  int
	copies   int
}

func (s *sizeMeter) setTargets(to []*topic.Topic) {
	s.alone = len(to) > 1 && slices.ContainsFunc(to, mayReject)
	for _, t := range to {
		s.countPartitions(t)
	}
}

func (s *sizeMeter) measure(shards []logstore.Shard, size int) {
	size += recordGrowth
	s.sharedBytes, s.copiedBytes, s.copies = s.sharedBytes+size, s.copiedBytes+size*len(shards), s.copies+len(shards)
	route := routeOf(shards)
	if s.alone {
		route, s.overlaps = 0, true
	} else if !slices.ContainsFunc(shards, func(sh logstore.Shard) bool { return s.newest[sh] != route }) {
		return
	}
	s.appends, s.routes = s.appends+len(shards), s.routes+route
	for _, sh := range shards {
		_, has := s.newest[sh]
		s.newest[sh], s.overlaps = route, s.overlaps || has
	}
}

// routeOf returns a digest of shards that does not depend on their order.
func routeOf(shards []logstore.Shard) (sum uint64) {
	const odd = 0x9e3779b97f4a7c15 // 2^64 divided by the golden ratio, which spreads the bits
	for _, sh := range shards {
		n := uint64(sh) * odd
		n = (n ^ n>>32) * odd
		sum += n ^ n>>32
	}
	return sum
}

// finish adds the batch's append count to the total. roundRobin means that partitions were chosen
// round-robin, and may differ at commit. relocated means that priorities moved records, so the
// commit reads them in a different order.
func (s *sizeMeter) finish(roundRobin, relocated bool) {
	if s.copies == 0 {
		return
	}
	if roundRobin || relocated {
		s.appends = s.copies
	}
	if roundRobin || s.overlaps || s.sharedAppends > 0 && s.steadyRoutes != s.routes {
		s.routes = 0
	}
	s.steadyRoutes, s.sharedAppends = s.routes, s.sharedAppends+s.appends
}
