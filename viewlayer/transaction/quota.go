package transaction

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
