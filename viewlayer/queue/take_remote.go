package queue

import (
	"context"
	"time"

	"github.com/polylog-broker/polylog/internal/loglimit"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

// A record that must be downloaded from the bucket is called remote. A read under the taking lock
// never waits for one: it starts the download and returns an error. The dispatcher and streamers
// then retry indefinitely, the Expirer in its next round, and client requests for a few seconds. A
// queue whose first message is remote can therefore still be counted, purged and deleted
// (docs/internals/tiering.md#remote-reads).

// hasRemoteHead reports whether the first waiting message of a partition may be in the bucket. The
// caller holds the taking lock.
func (q *Queue) hasRemoteHead() bool {
	for part := range q.parts {
		p := &q.parts[part]
		if local := q.v.store.LocalFrom(p.shard); local > 0 {
			h, _ := q.v.headsOf(q, part, p.shard, p.cursor) // the count reports errors
			if h.requeuedAt != noHead && h.requeuedAt < local || h.fresh != noHead && h.fresh < local {
				return true
			}
		}
	}
	return false
}

// downloadRejected downloads the offloaded messages that a transaction will dead-letter. If the
// bucket is down, the transaction then fails without holding the acting lock, which would block the
// sweep and all queue deletions.
func (h *Holder) downloadRejected(ctx context.Context, rejected []Lease) error {
	if len(rejected) == 0 || h.v.store.Bucket() == nil {
		return nil
	}
	if err := h.acting.lock(ctx, h.v); err != nil {
		return err
	}
	remote := map[logstore.Shard][]int64{}
	for _, l := range rejected {
		c := l.c
		if !c.gone && c.q.rules().deadLetters.exchange != nil && c.held[l.i].offset < h.v.store.LocalFrom(c.shard) {
			remote[c.shard] = append(remote[c.shard], c.held[l.i].offset)
		}
	}
	h.acting.unlock()
	f := finder{patient: true}
	for sh, offsets := range remote {
		for _, offset := range offsets {
			if _, err := f.find(h.v.store, sh, offset); partition.IsRemote(err) {
				return err // the transaction itself reports other errors
			}
		}
	}
	return nil
}

// remoteLogEvery is how often a consumer's wait for a failing bucket is logged.
const remoteLogEvery = time.Minute

// remoteLog rate-limits one goroutine's warnings about a failing bucket.
type remoteLog struct{ loglimit.Limiter }

func (l *remoteLog) note(q *Queue, err error) {
	if partition.Downloaded(err) == nil && l.Due(q.v.now(), remoteLogEvery) {
		q.v.log.Warnf("consumers of queue '%s' in vhost '%s' wait for the bucket: %v", q.t.Name, q.t.Namespace, err)
	}
}

// awaitRemote waits until a remote read should be retried, or until there may be other work.
func (v *View) awaitRemote(ctx context.Context, err error, wake <-chan struct{}) {
	select {
	case <-partition.Downloaded(err):
	case <-v.after(fullRetry): // another partition's download may have ended
	case <-wake:
	case <-ctx.Done():
	}
}
