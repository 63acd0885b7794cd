package publish

import (
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// layout is how a gathering stores a message for several queues. The size of the layout "mixed"
// depends on the order of all messages. The sizes of the others add up batch by batch, so a
// Kafka transaction can be promised one of them.
type layout uint8

const (
	mixed  layout = iota // shouldShare decides
	copied               // each queue gets a copy: many bytes, and one append for each partition
	shared               // the queues share the record: few bytes, and appends at each change of the route
)

// reserve returns the room that a message must find before it is converted. In a promised layout it
// has been weighed, and an estimate could refuse it.
func (g *Gathering) reserve(m *message.Published) int {
	if g.layout != mixed {
		return 0
	}
	return estimate(m)
}

// recordGrowth is how much longer a record can be in another batch: its timestamp and offset are
// varints that count from the batch's first record, and its length is a varint too.
const recordGrowth = 9 + 3 + 1

// scale weighs the messages of one Kafka batch, as they are added to a gathering, for the layouts
// "copied" and "shared". It adds them to the total of the batch's transaction.
type scale struct {
	*routedTotal
	alone    bool                      // the next record needs a batch of its own; see candidate
	newest   map[logstore.Shard]uint64 // the route of each shard's last record, or 0 if it was alone
	overlaps bool                      // a shard needs more than one batch
	routes   uint64                    // the sum of the routes
	appends  int
	copies   int
}

// aim announces the topics of the next record.
func (s *scale) aim(to []*topic.Topic) {
	s.alone = len(to) > 1 && slices.ContainsFunc(to, mayLeaveOut)
	for _, t := range to {
		s.reach(t)
	}
}

// weigh counts a record for these shards.
func (s *scale) weigh(shards []logstore.Shard, size int) {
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

// finish completes the total. tookTurns says that the commit may choose other partitions for the
// messages, and relocated that it finds the records in another order.
func (s *scale) finish(tookTurns, relocated bool) {
	if s.copies == 0 {
		return
	}
	if tookTurns || relocated {
		s.appends = s.copies
	}
	if tookTurns || s.overlaps || s.sharedAppends > 0 && s.steadyRoutes != s.routes {
		s.routes = 0
	}
	s.steadyRoutes, s.sharedAppends = s.routes, s.sharedAppends+s.appends
}
