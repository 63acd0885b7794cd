package queue

import (
	"context"
	"errors"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// browseMax is the maximum number of messages that a browser reads while it holds the taking lock.
const browseMax = 256

// Browse sends each ready message to the sink once, including later ones. It claims nothing, and
// the deliveries have the zero Lease. The browser does not count as a consumer of the queue.
func (q *Queue) Browse(ctx context.Context, sink Sink) (*Consumer, error) {
	if q.rules().stream {
		return nil, &StreamError{q.t.Namespace, q.t.Name, "browsing"}
	}
	if err := q.v.awaitLatest(ctx); err != nil {
		return nil, err
	}
	st := newStreamer(q, sink, &browser{next: map[int]int64{}})
	q.v.spawn(st.serve)
	return &Consumer{q: q, sub: Subscription{Sink: sink}, streamer: st}, nil
}

// browser is the feed of Browse. It keeps no messages between its steps.
type browser struct {
	next map[int]int64 // by partition, the first offset that was not examined
}

func (*browser) Grow(*topic.Topic) {}
func (*browser) Pause()            {}
func (*browser) Rest()             {}

func (b *browser) step(st *streamer) (waits, atEnd bool, err error) {
	q, err := st.q.lock(st.ctx)
	if err != nil {
		return false, false, err
	}
	defer q.taking.unlock()
	seen, now := 0, q.v.now().UnixMilli()
	for _, part := range q.serviceOrder() {
		err := q.eachReady(part, logstore.Range{From: b.next[part], To: maxOffset}, func(it *item, _ *requeuedRecord) error {
			show := func(int) Delivery {
				return Delivery{
					Queue: q, Record: it.rec, Timestamp: it.ts, Offset: it.offset, Partition: int32(part),
					Acquired: it.acquired, Failed: claims.Failures(it.failed), Redelivered: it.acquired > 0 || it.failed != 0,
					Interrupted: it.failed&claims.Interrupted != 0,
				}
			}
			if waits = q.rules().deadline(part, it) > now && st.deliver(1, show) == 0; waits {
				return errEnough
			}
			b.next[part] = it.offset + 1
			if seen++; seen == browseMax {
				return errEnough
			}
			return nil
		})
		if errors.Is(err, errEnough) {
			return waits, false, nil
		}
		if err != nil {
			return false, false, err
		}
	}
	return true, true, nil
}
