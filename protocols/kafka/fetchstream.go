package kafka

import (
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/epoch"
	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

// The bulk of a large fetch response is not held in memory. It is located when the response is
// built, and read from the files in pieces while the response is written.

const (
	// Partitions are streamed once a response has streamAfter bytes, or if the client accepts more
	// than streamAbove bytes from one partition. A small response is cheaper to read at once.
	streamAfter = 256 << 10
	streamAbove = 2 << 20
	// zstdReadSince is the first version of Fetch whose responses may contain zstd (KIP-110). Batches
	// for older clients must be read before the response begins.
	zstdReadSince = 10
)

// extent holds batches that are streamed, with the source of their leader epochs.
type extent struct {
	*logstore.Extent
	epochs epoch.History
}

// stream tries to serve a partition with an extent, up to a size limit.
func (r *fetchReader) stream(from int64, most int, res *fetchResult) bool {
	if r.version < zstdReadSince || r.bytes < streamAfter && most <= streamAbove {
		return false
	}
	m, store := &r.memory, r.conn.server.opts.Store
	if r.committed && transaction.HasAborted(store, res.shard) {
		return false // only the batches' headers show which aborted transactions to list
	}
	e := store.Locate(res.shard, from, most, m.buffer())
	if e == nil {
		return false
	}
	if r.committed && e.Next > res.end || m.reservation.Admit(e.Size()+max(e.Piece-m.piece, 0)) != nil {
		e.Close()
		return false
	}
	m.extents, m.piece = append(m.extents, extent{e, r.conn.server.opts.Epochs.Of(res.shard)}), max(m.piece, e.Piece)
	res.extent = e
	r.bytes += e.Bytes
	r.left -= e.Bytes
	r.partial = r.partial || e.Next < res.end
	return true
}

// addExtent writes the batches of an extent. The response's length is already sent, so a failed
// read ends the connection.
func (w *answerWriter) addExtent(e extent) error {
	buf := readBuffers.Get().(*logstore.Buffer)
	defer giveBackBuffer(buf)
	for {
		batches, err := e.Read(buf)
		if err != nil {
			w.conn.server.complain("kafka: closed the connection of %s in the middle of a fetch answer: %v", w.conn.remote, err)
		}
		if len(batches) == 0 {
			return err
		}
		e.epochs.Stamp(batches...)
		for _, b := range batches {
			if err := w.add(b.Bytes()); err != nil {
				return err
			}
		}
		if err := w.flush(); err != nil { // the next read overwrites the batches
			return err
		}
	}
}
