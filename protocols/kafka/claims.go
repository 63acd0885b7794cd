package kafka

import (
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// isClaims reports whether t is __claims, the one topic that has records about all vhosts.
func isClaims(t *topic.Topic) bool { return t.Internal && t.Name == queue.IndexTopic }

// readClaims is like Store.Read, but omits the records of vhosts that the client may not access.
// They look like deleted records. It keeps reading until it finds a visible record, because an
// empty batch cannot move kafka-go across a gap.
func (r *fetchReader) readClaims(sh logstore.Shard, from int64, most int, buf *logstore.Buffer) (logstore.Chunk, error) {
	for {
		chunk, err := r.conn.server.opts.Store.Read(sh, from, most, buf)
		if err != nil || len(chunk.Batches) == 0 {
			return chunk, err
		}
		var shown []record.Batch
		for _, whole := range chunk.Batches {
			b, kept, err := r.conn.filterClaims(whole)
			if err != nil {
				return logstore.Chunk{}, err
			}
			if kept > 0 {
				shown = append(shown, b)
			} else {
				r.memory.reservation.Return(whole.Len())
			}
		}
		if shown != nil {
			return logstore.Chunk{Batches: shown, Next: chunk.Next}, nil
		}
		from = chunk.Next
	}
}

func (c *connection) filterClaims(b record.Batch) (out record.Batch, kept int, err error) {
	it := b.Iter(nil) // advances in step with Filter, which calls its predicate once for each record
	return b.Filter(func(int64) bool {
		it.Next()
		vhost, err := queue.IndexNamespace(it.Record().Value)
		return err == nil && c.principal().MayEnter(vhost)
	}, nil, nil)
}
