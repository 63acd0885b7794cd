package amqp10

import (
	"testing"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestTransactionIsCapturedOnlyIfItCommits(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		capacity, want int64
		rollsBack      bool
	}{"commit": {2, 2, false}, "rollback": {2, 0, true}, "refused commit": {1, 0, false}} {
		t.Run(name, func(t *testing.T) {
			w := startWorker(t, map[string]any{"x-max-length": int(c.capacity), "x-overflow": "reject-publish"})
			all, err := w.topics.Create(w.ctx, topic.Spec{Namespace: "/", Name: "all", Partitions: 1, AckPolicy: topic.Retain, Durable: true})
			w.check(err)
			w.check(w.topics.Alter(w.ctx, all, []topic.Change{{Op: topic.Set, Name: topic.ConfigCaptureExchanges, Value: ".*"}}))
			id := w.work()
			if n := w.count("all"); n != 0 {
				t.Errorf("%d messages of an open transaction are captured", n)
			}
			if s := w.discharge(id, c.rollsBack); (s.Kind == wire.Accepted) != (c.capacity == 2) {
				t.Fatalf("the discharge is %+v", s)
			}
			after := w.afterPowerCut()
			if captured, queued := after.count("all"), after.count("out"); captured != c.want || queued != c.want {
				t.Errorf("%d messages are captured and %d queued, want %d", captured, queued, c.want)
			}
		})
	}
}
