package rabbitmq

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/internal/tick"
)

func TestOnlyAQuorumQueueThatWouldExpireSkipsTheLine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const expires = time.Minute
		r := &RabbitMQ{queueTurns: newTurns(turnsMax)}
		for range turnsMax {
			go r.queueTurns.with(t.Context(), nil, func() error { return tick.Sleep(t.Context(), 100*expires) })
		}
		synctest.Wait()
		for _, q := range []*rabbitQueue{{isQuorum: true, visitEvery: expires / 4}, {isQuorum: true}, {visitEvery: expires / 4}} {
			ctx, cancel := context.WithTimeout(t.Context(), 10*expires)
			var longest time.Duration
			last := time.Now()
			_ = r.inTurns(ctx, q, func(context.Context, *rabbitQueue) error { // it ends with ctx
				longest, last, q.visited = max(longest, time.Since(last)), time.Now(), time.Now()
				if !r.queueTurns.isWanted(last, true) {
					t.Error("a queue that has skipped the line keeps its connection")
				}
				return errGaveWay
			})
			cancel()
			if longest = max(longest, time.Since(last)); (longest < expires) != (q.isQuorum && q.visitEvery > 0) {
				t.Errorf("a queue (quorum: %t, visits every %v) has no turn for %v", q.isQuorum, q.visitEvery, longest)
			}
		}
	})
}
