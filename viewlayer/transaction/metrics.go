package transaction

// Metrics describe the transactions. Ended transactions are counted per Coordinator, and the other
// values cover the whole cluster.
type Metrics struct {
	Committed    int64
	Aborted      int64 // aborted by their producer, or by a new producer with the same ID
	TimedOut     int64
	IDs          int64 // transactional ids that have not expired
	Open         int64
	OldestMillis int64 // the age of the oldest open transaction
}

// Metrics returns the current metrics.
func (c *Coordinator) Metrics() Metrics {
	m := Metrics{
		Committed: c.ended[committed].Load(), Aborted: c.ended[aborted].Load(), TimedOut: c.ended[timedOut].Load(),
		IDs: int64(c.store.Count(statePrefix)),
	}
	c.store.Scan(writePrefix, func(key string, _ []byte) bool {
		if e, err := c.load(key[len(writePrefix):]); err == nil && e.isOpen() {
			m.Open, m.OldestMillis = m.Open+1, max(m.OldestMillis, c.now()-e.started)
		}
		return true
	})
	return m
}
