package kafka

import (
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/epoch"
	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

// The bulk of a large fetch answer is not held in memory. It is located when the answer is made,
// and read from the files piece by piece while the answer is written.

const (
	// Partitions are streamed once an answer has streamAfter bytes, or if the client takes more than
	// streamAbove of one. A small answer is cheaper to read at once.
	streamAfter = 256 << 10
	streamAbove = 2 << 20
	// zstdReadSince is the first version of Fetch that may be answered with zstd (KIP-110). Batches
	// for older clients must be read before the answer begins.
	zstdReadSince = 10
)

// extent is batches that are streamed, with what gives them their leader epochs.
type extent struct {
	*logstore.Extent
	epochs epoch.History
}

// stream tries to answer a partition with an extent of at most so many bytes.
func (r *fetchReader) stream(from int64, most int, res *fetchResult) bool {
	if r.version < zstdReadSince || r.bytes < streamAfter && most <= streamAbove {
		return false
	}
	m, store := &r.memory, r.conn.server.opts.Store
	if r.committed && transaction.HasAborted(store, res.shard) {
		return false // only the batches' headers tell which transactions to name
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

// addExtent writes the batches of an extent. The answer's length is already promised, so a failed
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
