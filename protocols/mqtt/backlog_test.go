package mqtt

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/viewlayer/session"
)

// backlogScene runs a test for a plain and for a shared subscription to "t". reader is the name
// that the broker logs for the subscription of client "a".
func backlogScene(t *testing.T, limit session.Backlog, f func(t *testing.T, b *broker, filter, reader string)) {
	t.Parallel()
	for filter, reader := range map[string]string{"t": `client "a"`, "$share/g/t": `subscription "$share/g/t"`} {
		t.Run(filter, func(t *testing.T) {
			scene(t, func(t *testing.T, b *broker) {
				b.publish(msg("t=creates the topic", 1))
				f(t, b, filter, reader)
			}, func(s *setup) { s.view.Limits.Backlog = limit })
		})
	}
}

// expectLoss checks the number of skipped records, and that one line was logged.
func (b *broker) expectLoss(records int64, linePrefix string) {
	b.t.Helper()
	equal(b.t, "records skipped", b.sessions.Stats().Skipped, records)
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.logged) != 1 || !strings.HasPrefix(b.logged[0], linePrefix) {
		b.t.Fatalf("the log has %q, want one line that begins with %q", b.logged, linePrefix)
	}
}

func TestReturningClientReadsBackAsFarAsTheLimit(t *testing.T) {
	t.Parallel()
	for name, limit := range map[string]session.Backlog{
		"time": {Time: 7 * time.Second}, "bytes": {Bytes: 3500}, "records": {Records: 3},
		"the strictest": {Time: time.Hour, Bytes: 5500, Records: 3},
	} {
		t.Run(name, func(t *testing.T) {
			backlogScene(t, limit, func(t *testing.T, b *broker, filter, reader string) {
				b.connect("a", persistent).subscribe(filter, 1).drop()
				for i := -7; i < 3; i++ {
					b.publish(msg(fmt.Sprintf("t=%-1000d", i), 1))
					time.Sleep(2 * time.Second)
				}
				b.cutPower()
				expectSeries(t, b.connect("a", persistent).drain(), 3)
				b.connect("a", persistent).expect()
				b.expectLoss(7, reader+" skipped 7 records of topic 't': they are beyond")
				kept, err := b.store.Live(b.shard("t"))
				must(t, err)
				equal(t, "records for other readers", kept, 11)
			})
		})
	}
}

func TestSlowClientLosesItsOldestMessagesButNoneInFlight(t *testing.T) {
	backlogScene(t, session.Backlog{Time: time.Second}, func(t *testing.T, b *broker, filter, reader string) {
		c := b.connect("a", persistent, with(wire.ReceiveMaximum, 1)).subscribe(filter, 1)
		for range 2 {
			b.publish(msg("t=0", 1), msg("t=lost", 1), msg("t=lost", 1))
			time.Sleep(2 * time.Second)
			b.publish(msg("t=1", 1))
			expectSeries(t, c.drain(), 2)
		}
		b.publish(msg("t=0", 1))
		c.drop()
		time.Sleep(2 * time.Second)
		expectSeries(t, b.connect("a", persistent).drain(), 1)
		b.expectLoss(4, reader+" skipped 2 records")
	})
}

func TestClientWithRoomGetsABurstBeyondTheLimit(t *testing.T) {
	backlogScene(t, session.Backlog{Records: 2, Bytes: 100}, func(t *testing.T, b *broker, filter, _ string) {
		c := b.connect("a").subscribe(filter, 1)
		b.publish(series("t=%-200d", 1, 20)...)
		expectSeries(t, c.drain(), 20)
	})
}

func TestLossToRetentionIsCountedAndLogged(t *testing.T) {
	backlogScene(t, session.Backlog{Time: time.Hour}, func(t *testing.T, b *broker, filter, reader string) {
		c := b.connect("a", persistent).subscribe(filter, 1)
		b.publish(msg("t=in flight", 1))
		c.drop()
		b.publish(series("t=lost %d", 1, 4)...)
		b.trim("t")
		b.publish(msg("t=0", 1))
		time.Sleep(3 * time.Second) // for the cache of pages
		expectSeries(t, b.connect("a", persistent).drain(), 1)
		b.expectLoss(5, reader+" skipped 1 records of topic 't': retention")
	})
}

func TestRecordThatIsRemovedBeforeTheFeedReadsItIsCounted(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		c := b.connect("a").subscribe("t", 0)
		equal(t, "first", c.send(msg("t=first", 0)).await().line, "t=first")
		c.send(msg("t=lost", 1)).expect() // it is not readable before the sync
		_, err := b.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.TrimBefore(b.shard("t"), 2)}})
		must(t, err)
		equal(t, "answer", c.await().line, "PUBACK #1")
		equal(t, "next", c.send(msg("t=kept", 0)).await().line, "t=kept")
		b.expectLoss(1, "the connected subscribers skipped 1 records")
	}, func(s *setup) { s.syncing = 100 * time.Millisecond })
}
