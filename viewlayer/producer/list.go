package producer

import "github.com/polylog-broker/polylog/logstore"

// Producer is what a shard remembers of an idempotent producer.
type Producer struct {
	ID           int64
	Epoch        int16
	LastSequence int32
	LastAt       int64 // when its last batch arrived, in Unix ms
}

// List returns the producers that a shard remembers, ordered by id. The error is a
// *CorruptValueError.
func (p *Producers) List(sh logstore.Shard) (all []Producer, err error) {
	const idBytes = 8
	prefix := producerKey(sh, 0)
	p.opts.Store.Scan(prefix[:len(prefix)-idBytes], func(key string, value []byte) bool {
		var s producerState
		if s, err = decodeProducer(key, value); err == nil {
			_, id, _ := parseProducer(key)
			all = append(all, Producer{id, s.epoch, s.batches[len(s.batches)-1].last, s.at})
		}
		return err == nil
	})
	return all, err
}

// Knows reports whether a shard remembers a producer.
func (p *Producers) Knows(sh logstore.Shard, id int64) bool {
	_, exists := p.opts.Store.Get(producerKey(sh, id))
	return exists
}
