package session

import (
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A will is published in the transaction that ends its connection. If a full disk refused it, the
// client could not reconnect, and its shared subscriptions would not get their messages back.

const (
	// willReserveMax limits the wills that a node stores on a full disk to a sixth of the default
	// reserve. Otherwise clients that keep reconnecting would use up the space that consumers need.
	willReserveMax = 512 << 10
	// willOverhead is about the size of a will's transaction without the message.
	willOverhead = 256
)

// isDiskFull reports whether the disk or the vhost's storage quota is full.
func isDiskFull(err error) bool { return errtype.Is[*logstore.DiskFullError](err) }

// storeWill is like append for a will, which may use the reserve of a full disk.
func (v *View) storeWill(p *access.Principal, id sessionID, packets []Incoming, txn logstore.Txn) error {
	err := v.append(p, nil, id.namespace(), packets, txn)
	if err == nil {
		v.willReserve.Store(0)
	}
	if !isDiskFull(err) || v.willReserve.Load() >= willReserveMax {
		return err
	}
	size := willOverhead + len(v.part(id, willPart))
	for _, newer := range packets[1:] { // the retained message that follows a late will
		size += len(newer.Message.Payload)
	}
	txn.FreesSpace = true
	if err := v.append(p, nil, id.namespace(), packets, txn); err != nil {
		return err
	}
	v.willReserve.Add(int64(size))
	return nil
}

// releaseClaims requeues a session's claims to their groups while its will waits for disk space.
func (v *View) releaseClaims(s *stored) error {
	ops, _ := v.cleanupOps(s, false)
	if len(ops) == 0 {
		return nil
	}
	h := s.header
	h.stamp = v.opts.NewID() // makes a concurrent call conflict, so that no message is requeued twice
	return v.commit(logstore.Txn{
		If: []logstore.Condition{s.unchanged()}, Do: append(ops, logstore.Put(s.id.key(""), encode(&h))), Wait: logstore.Relaxed,
	})
}

// advanceForReturn is like advance for a client that has reconnected. A will that cannot be stored
// for lack of space is cancelled, as if the client had returned within its will delay.
func (v *View) advanceForReturn(s *stored, discard bool) error {
	full := v.advance(s, discard)
	if !s.hasWill || !isDiskFull(full) {
		return full
	}
	s.hasWill = false
	if err := v.advance(s, discard); err != nil {
		return err
	}
	v.opts.log.Warnf("the will of client %q is dropped, because the client has reconnected before it could be stored: %v", s.id.client(), full)
	v.topics.End(topic.EndRefused, topic.Dropped, 1)
	return nil
}
