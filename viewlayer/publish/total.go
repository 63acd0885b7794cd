package publish

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Limits on the routed messages of a Kafka transaction. The commit is one log transaction, which
// must also have space for the markers and offsets of the largest Kafka transaction.
const (
	routedBytesMax   = logstore.MaxTxn - 1<<20
	routedAppendsMax = shardsMax / 2
	routedIDsMax     = 4000 // each deduplication ID needs a condition
)

// routedTotal is an upper bound on the routed messages that an open Kafka transaction will store at
// commit. Each routed batch updates it with a compare-and-swap, so it covers all nodes. It is
// encoded as uvarints: a version, the fields, and three values per topic.
type routedTotal struct {
	ids                        int
	copiedBytes, partitions    int // in the copied layout
	sharedBytes, sharedAppends int // in the shared layout
	// steadyRoutes is the digest of the routes if all batches used the same, disjoint routes, and
	// otherwise 0. With such routes each partition needs only one append.
	steadyRoutes uint64
	// topics holds the topics already counted in partitions, keyed by their first shard.
	topics map[logstore.Shard]backlog
}

// backlog counts a Kafka transaction's pending messages for one reject-publish queue.
type backlog struct{ messages, bytes int64 }

const (
	totalVersion = 1
	// topicsKept limits how many topics without a backlog are encoded. Omitted topics are counted
	// again by each batch, which only overestimates.
	topicsKept = 1024
)

var errDamagedTotal = errors.New("the stored total of the transaction's routed messages is damaged")

func (t *routedTotal) fields() []*int {
	return []*int{&t.ids, &t.copiedBytes, &t.partitions, &t.sharedBytes, &t.sharedAppends}
}

func (t *routedTotal) encode() []byte {
	b := []byte{totalVersion}
	for _, n := range t.fields() {
		b = binary.AppendUvarint(b, uint64(*n))
	}
	b = binary.AppendUvarint(b, t.steadyRoutes)
	for i, sh := range slices.Sorted(maps.Keys(t.topics)) {
		if l := t.topics[sh]; l.messages > 0 || i < topicsKept {
			b = binary.AppendUvarint(binary.AppendUvarint(binary.AppendUvarint(b, uint64(sh)), uint64(l.messages)), uint64(l.bytes))
		}
	}
	return b
}

// decodeTotal decodes a stored total. nil gives an empty total.
func decodeTotal(raw []byte) (*routedTotal, error) {
	t := &routedTotal{topics: map[logstore.Shard]backlog{}}
	if raw == nil {
		return t, nil
	}
	valid := true
	next := func() uint64 {
		n, size := binary.Uvarint(raw)
		valid, raw = valid && size > 0, raw[max(size, 0):]
		return n
	}
	version := next()
	for _, n := range t.fields() {
		*n = int(next())
	}
	for t.steadyRoutes = next(); valid && len(raw) > 0; {
		sh := logstore.Shard(next())
		t.topics[sh] = backlog{int64(next()), int64(next())}
	}
	if !valid || version != totalVersion {
		return nil, errDamagedTotal
	}
	return t, nil
}

// countPartitions adds a destination topic's partitions to the total, unless they are already
// counted.
func (t *routedTotal) countPartitions(to *topic.Topic) {
	if _, counted := t.topics[to.Shards[0]]; !counted {
		t.topics[to.Shards[0]] = backlog{}
		t.partitions += len(to.Shards)
	}
}

// appendsShared bounds the appends of the layout "shared".
func (t *routedTotal) appendsShared() int {
	if t.steadyRoutes != 0 {
		return min(t.sharedAppends, t.partitions)
	}
	return t.sharedAppends
}

// excess describes the limit that the messages exceed, or returns "" if they fit in some layout.
func (t *routedTotal) excess() string {
	holds := func(bytes, appends int) bool {
		return appends <= routedAppendsMax && bytes+appends*record.HeaderSize <= routedBytesMax
	}
	switch {
	case t.ids > routedIDsMax:
		return fmt.Sprintf("it would route more than %d messages with an id to queues that deduplicate", routedIDsMax)
	case holds(t.copiedBytes, t.partitions) || holds(t.sharedBytes, t.appendsShared()):
		return ""
	case t.partitions > routedAppendsMax:
		return fmt.Sprintf("it would route to more than %d partitions", routedAppendsMax)
	}
	return fmt.Sprintf("its routed messages and their copies would exceed %d MiB", routedBytesMax>>20)
}

// Expecting is an Admission that can count messages which are not stored yet.
type Expecting interface {
	// Expect counts pending messages against the limit of a queue, even if they exceed it. Negative
	// numbers subtract messages that were counted.
	Expect(queue *topic.Topic, messages, bytes int64)
}

// backlogGate is a Gate that also counts a Kafka transaction's earlier messages against the limits.
type backlogGate struct {
	Gate
	Admission
	earlier, after map[logstore.Shard]backlog
}

func (g *backlogGate) Admit(ctx context.Context, queues []*topic.Topic) (_ Admission, err error) {
	if g.Admission, err = g.Gate.Admit(ctx, queues); err != nil {
		return nil, err
	}
	g.after = maps.Clone(g.earlier) // an admission may be repeated
	if e, expects := g.Admission.(Expecting); expects {
		for _, t := range queues {
			if l := g.earlier[t.Shards[0]]; refuses(t) {
				e.Expect(t, l.messages, l.bytes)
			}
		}
	}
	return g, nil
}

func (g *backlogGate) Takes(ctx context.Context, queue *topic.Topic, bytes int) (bool, error) {
	l := g.after[queue.Shards[0]]
	g.after[queue.Shards[0]] = backlog{l.messages + 1, l.bytes + int64(bytes)}
	return g.Admission.Takes(ctx, queue, bytes)
}
