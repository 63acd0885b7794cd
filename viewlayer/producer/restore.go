package producer

import (
	"context"
	"encoding/binary"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/stored"
)

// NoteRestore lets each producer skip ahead once in each shard, over the batches that a restore has
// lost. Duplicates of the surviving batches are still detected. Nothing else may use the log
// meanwhile, and Producers that were opened earlier do not notice.
func NoteRestore(ctx context.Context, store *logstore.Store) error {
	var latest int64
	store.Scan(producerPrefix, func(key string, value []byte) bool {
		if s, err := decodeProducer(key, value); err == nil { // Begin reports a damaged state
			latest = max(latest, s.at)
		}
		return true
	})
	value := binary.AppendVarint([]byte{valueVersion}, latest+1)
	_, err := store.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.Put(restoredKey, value)}})
	return err
}

func readRestored(store *logstore.Store) (int64, error) {
	value, found := store.Get(restoredKey)
	if !found {
		return 0, nil
	}
	r := stored.Read(restoredKey, value, valueVersion)
	return r.Varint(), r.End()
}

// skipsAhead reports whether batches are missing between the last one and b.
func (s *producerState) skipsAhead(epoch int16, b batchRange) bool {
	next := advance(s.batches[len(s.batches)-1].last, 1)
	return epoch > s.epoch && b.first > 0 || epoch == s.epoch && SequenceAfter(b.first, next)
}
