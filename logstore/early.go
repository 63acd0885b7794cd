package logstore

// EarlyDelivery selects the messages that a single node may deliver before their fsync. The store
// only holds the setting. Its users apply it with Txn.Early.
type EarlyDelivery uint8

const (
	EarlyNone      EarlyDelivery = iota
	EarlyTransient               // messages whose publishers asked for no persistence
	EarlyAll
)

// EarlyDelivery returns Options.DeliverEarly, or EarlyNone if reads never wait for a local fsync.
func (s *Store) EarlyDelivery() EarlyDelivery {
	if s.policy() != SyncAlways {
		return EarlyNone
	}
	return s.opts.DeliverEarly
}

// waiterFor returns the request that waits for the fsync in place of r, which has Txn.OnDurable.
func (s *Store) waiterFor(r *request) *request {
	w := Notifier{s}.request(r.txn.OnDurable)
	w.res.Seq = r.res.Seq
	return w
}
