package logstore

// Notifier reports when transactions are durable, without a goroutine that waits. Each pending
// report counts as a committer, so that a slow disk's next fsync can wait for it (regroup.go).
type Notifier struct{ Store *Store }

// WhenDurable calls report once the ordered transaction seq is as durable as one with Durable, or
// with an error of Commit. report runs on the log's own goroutines, and must be quick.
func (n Notifier) WhenDurable(seq uint64, report func(error)) {
	r := n.request(report)
	r.awaits = seq
	if err := n.Store.submitQueue.put(r); err != nil {
		r.fail(err)
	}
}

// request returns an empty Durable request that ends with a call of report.
func (n Notifier) request(report func(error)) *request {
	s := n.Store
	r := s.submitQueue.request(Txn{Wait: Durable})
	s.committers.Add(1)
	r.report = func(err error) {
		s.committers.Add(-1)
		report(err)
	}
	return r
}
