package queue

import (
	"context"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

// No read under the taking lock waits for the bucket. It starts the download and fails, and its
// caller comes back: the dispatcher and the streamers for ever, the Expirer in its next round, and a
// client's request for some seconds. So a queue with a cold head can be counted, purged and deleted
// (docs/decisions/0181-cold-reads-come-back.md).

// coldLogEvery is how often a consumer's wait for a failing bucket is logged.
const coldLogEvery = time.Minute

// coldLog limits those lines for one goroutine.
type coldLog struct{ quietUntil time.Time }

func (l *coldLog) note(q *Queue, err error) {
	if now := q.v.now(); partition.Downloaded(err) == nil && !now.Before(l.quietUntil) {
		l.quietUntil = now.Add(coldLogEvery)
		q.v.log.Warnf("consumers of queue '%s' in vhost '%s' wait for the bucket: %v", q.t.Name, q.t.Namespace, err)
	}
}

// awaitCold returns when a cold read is worth repeating, or when there may be other work.
func (v *View) awaitCold(ctx context.Context, err error, wake <-chan struct{}) {
	select {
	case <-partition.Downloaded(err):
	case <-v.after(fullRetry): // another partition's download may have ended
	case <-wake:
	case <-ctx.Done():
	}
}
