package transaction

import "github.com/polylog-broker/polylog/viewlayer/vhostquota"

// AdmitProducer applies max-producers to an idempotent producer's first batch in a partition. The
// check of InitProducerID is not enough, because a client can reuse or make up an ID. The margin is
// for running producers, which may resume after a long pause or replace their id after an error.
func (c *Coordinator) AdmitProducer(namespace string, id int64) error {
	quota := c.opts.Topics.Quotas().Of(namespace)
	if _, isSet := quota.Limit(vhostquota.Producers); !isSet {
		return nil
	}
	topics, _ := c.opts.Topics.List(namespace) // see countProducers
	for _, t := range topics {
		for _, sh := range t.Shards {
			if c.opts.Producers.Knows(sh, id) {
				return nil
			}
		}
	}
	return quota.AdmitWithMargin(vhostquota.Producers, 1)
}

// countProducers counts the producers that take memory for a namespace: its transactional ids, and
// the idempotent producers that its partitions remember. It skips damaged keys, which the requests
// that need them report.
func (c *Coordinator) countProducers(namespace string) int64 {
	ids := map[int64]struct{}{}
	c.store.Scan(statePrefix+nameOf(namespace, ""), func(key string, value []byte) bool {
		if s, err := decodeState(key, value); err == nil {
			ids[s.ProducerID] = struct{}{}
		}
		return true
	})
	topics, _ := c.opts.Topics.List(namespace)
	for _, t := range topics {
		for _, sh := range t.Shards {
			producers, _ := c.opts.Producers.List(sh)
			for _, p := range producers {
				ids[p.ID] = struct{}{}
			}
		}
	}
	return int64(len(ids))
}
