package delay

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Usage measures the waiting messages of each namespace for its storage quota. All namespaces share
// the shards, so it reads each envelope, and caches the sums for pieces of a shard. Any goroutine
// may call it.
type Usage struct {
	Topics *topic.Catalog

	hasOrphans atomic.Bool // Bytes has found records for a deleted topic

	mu     sync.Mutex
	pieces map[logstore.Shard][]piece
}

// piece holds the sums for a range of offsets. It is reread when some of its envelopes are removed.
type piece struct {
	logstore.Range
	records, bytes int64
	byNamespace    map[string]int64   // AMQP messages
	byTopic        map[topic.ID]int64 // Kafka records, whose topic may be deleted after they were read
}

// Bytes returns the size of a namespace's envelopes. It leaves out those that cannot be read, which
// the scheduler reports.
func (u *Usage) Bytes(ctx context.Context, namespace string) (sum int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	shards, _ := Shards(u.Topics.Store())
	current, l := make(map[logstore.Shard][]piece, len(shards)), &lister{topics: u.Topics}
	for _, sh := range shards {
		current[sh] = l.updatePieces(ctx, sh, u.pieces[sh])
		for _, p := range current[sh] {
			sum += p.byNamespace[namespace]
			for id, bytes := range p.byTopic {
				if t, err := u.Topics.FindID(id); errtype.Is[*topic.UnknownIDError](err) {
					u.hasOrphans.Store(true)
				} else if err == nil && t.Namespace == namespace {
					sum += bytes
				}
			}
		}
	}
	u.pieces = current
	return sum
}

// DeleteOrphans removes the records for deleted topics, if Bytes has found any. They would be
// dropped when they are due, and until then they would fill the disk outside of any quota.
func (u *Usage) DeleteOrphans(ctx context.Context) error {
	if !u.hasOrphans.Swap(false) {
		return nil
	}
	_, err := deleteAll(ctx, u.Topics, topic.EndDeleted, func(envelope record.Record) bool { return isOrphan(u.Topics, envelope) })
	return err
}

// updatePieces keeps the pieces that are unchanged, and reads all other offsets of the shard.
func (l *lister) updatePieces(ctx context.Context, sh logstore.Shard, old []piece) (pieces []piece) {
	s := l.topics.Store()
	from, next, _ := s.Bounds(sh) // a dropped shard has no offsets
	for _, p := range old {
		if live, _ := s.LiveBetween(sh, p.From, p.To); live == p.records {
			pieces, from = append(l.appendPieces(ctx, pieces, sh, from, p.From), p), p.To
		}
	}
	return l.appendPieces(ctx, pieces, sh, from, next)
}

// appendPieces adds the envelopes at from <= offset < to.
func (l *lister) appendPieces(ctx context.Context, pieces []piece, sh logstore.Shard, from, to int64) []piece {
	for from < to && ctx.Err() == nil {
		chunk, more, err := l.topics.Store().ReadFrom(sh, from, readBytes, &l.buffer)
		if err != nil || !more {
			break
		}
		if n := len(pieces); n == 0 || pieces[n-1].bytes >= stepBytes {
			pieces = append(pieces, piece{Range: logstore.Range{From: from}, byNamespace: map[string]int64{}, byTopic: map[topic.ID]int64{}})
		}
		p := &pieces[len(pieces)-1]
		for _, batch := range chunk.Batches {
			for it := batch.Iter(nil); it.Next() && it.Offset() < to; {
				if it.Offset() >= from {
					p.add(l.open(it.Record(), 0, 0))
				}
			}
		}
		from = min(chunk.Next, to)
		p.To = from
	}
	return pieces
}

func (p *piece) add(w *Waiting) {
	bytes := int64(w.Bytes)
	for it := w.envelope.Headers(); it.Next(); {
		bytes += int64(len(it.Header().Key) + len(it.Header().Value))
	}
	p.records, p.bytes = p.records+1, p.bytes+bytes
	if w.target != (topic.ID{}) {
		p.byTopic[w.target] += bytes
	} else if e, err := publish.OpenEnvelope(w.envelope); err == nil {
		p.byNamespace[string(e.Namespace)] += bytes
	}
}
