package queue

import (
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
)

// lostAckFor is how long a lost ack is reported even if another consumer has settled its message. A
// client that waits for the confirmation of that ack must not be told that it took effect.
const lostAckFor = 5 * time.Minute

var errLostAck = errors.New("an acknowledged message had been requeued while this node was unreachable")

// lostAcks records acks and rejections that arrived after another node had revoked their claims.
type lostAcks struct {
	mu      sync.Mutex
	offsets map[logstore.Shard]logstore.Range // one covering range for each queue bounds the memory
	latest  time.Time
}

func (l *lostAcks) add(shard logstore.Shard, offset int64, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.offsets == nil {
		l.offsets = map[logstore.Shard]logstore.Range{}
	}
	r := one(offset)
	if old, ok := l.offsets[shard]; ok {
		r = logstore.Range{From: min(old.From, r.From), To: max(old.To, r.To)}
	}
	l.offsets[shard], l.latest = r, now
}

// noteRevoked records the leases that were revoked before their ack or rejection. The caller holds
// the acting lock.
func (h *Holder) noteRevoked(ls []Lease) {
	for _, l := range ls {
		if c := l.c; c != nil && c.isAssigned && c.gone && !c.held[l.i].done && !c.isOfDeletedQueue() {
			h.lostAcks.add(c.shard, l.Offset(), h.v.now())
		}
	}
}

// CheckSettled returns a *logstore.UnavailableError if Settle or Discard has come too late, because
// another node had requeued the message during a stall. The error ends once five minutes have
// passed and the message is deleted, so that it cannot be delivered again.
//
// A protocol calls it before it tells a client that its acknowledgements are durable. Settle itself
// does not fail, because closing the connection would also repeat the client's other jobs.
func (h *Holder) CheckSettled() error {
	l := &h.lostAcks
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.offsets) > 0 && h.v.now().Sub(l.latest) >= lostAckFor {
		maps.DeleteFunc(l.offsets, func(shard logstore.Shard, r logstore.Range) bool {
			n, err := h.v.store.LiveBetween(shard, r.From, r.To)
			return err == nil && n == 0 || errtype.Is[*logstore.UnknownShardError](err)
		})
	}
	if len(l.offsets) > 0 {
		return &logstore.UnavailableError{Err: errLostAck}
	}
	return nil
}
