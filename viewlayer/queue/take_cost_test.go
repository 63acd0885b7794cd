package queue

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// newCountingStand returns a stand, and a function that tells how many bytes some work reads.
func newCountingStand(t *testing.T) (s *stand, bytesRead func(work func()) int64) {
	var read atomic.Int64
	s = newStandOn(t, logstore.Options{FS: vfs.NewFault(vfs.NewMem(), func(op vfs.Op) error {
		if op.Kind == vfs.OpRead {
			read.Add(op.Size)
		}
		return nil
	})})
	return s, func(work func()) int64 {
		before := read.Load()
		work()
		return read.Load() - before
	}
}

const costBodyBytes = 1000

func costBody(i int) string { return fmt.Sprintf("%0*d", costBodyBytes, i) }

// holdAndRequeue takes the first n messages of queue q, and gives them back.
func (s *stand) holdAndRequeue(n int) {
	h := s.holder("restarted")
	for range n {
		s.get("q", h)
	}
	s.check(h.Close(s.t.Context(), ChannelClosed))
}

func TestARedeliveryReadsNoBacklog(t *testing.T) {
	t.Parallel()
	s, bytesRead := newCountingStand(t)
	s.declare("q")
	for i := range 300 {
		s.publish("q", costBody(i))
	}
	const held = 30
	s.holdAndRequeue(held)
	read := bytesRead(func() {
		for i, h := 0, s.holder("h"); i < held; i++ {
			s.body("q", h, costBody(i))
		}
	})
	if read > 2*held*costBodyBytes {
		t.Errorf("%d redeliveries of %d bytes have read %d bytes", held, costBodyBytes, read)
	}
}

func TestRedeliveriesFromOneBatchReadItOnce(t *testing.T) {
	t.Parallel()
	s, bytesRead := newCountingStand(t)
	s.declare("q")
	const held = 30
	b, shard := record.NewBuilder(), s.find("q").t.Shards[0]
	b.SetCodec(record.LZ4)
	for i := range 2 * held {
		b.Append(s.clock.Load(), nil, []byte(costBody(i)), nil)
	}
	batch, err := b.Build()
	s.check(err)
	_, err = s.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.AppendBatch(shard, batch)}})
	s.check(err)
	s.holdAndRequeue(held)
	const removed = 7
	read := bytesRead(func() {
		for i, h := 0, s.holder("h"); i < held; i++ {
			if i == removed { // while the reader has the batch
				_, err := s.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.Delete(shard, one(removed+1))}})
				s.check(err)
				if two := s.takeSome("q", h, 2); len(two) != 1 || two[0].offset != removed {
					t.Fatalf("a take of a live and a deleted message gives %d", len(two))
				}
				i += 2
			}
			s.check(h.Requeue(t.Context(), []Lease{s.get("q", h).lease}, ChannelClosed))
			g := s.get("q", h)
			if g.body != costBody(i) {
				t.Fatalf("got offset %d, want %d", g.offset, i)
			}
			s.check(h.Settle(t.Context(), []Lease{g.lease}))
		}
	})
	if read > int64(batch.Len()) {
		t.Errorf("redeliveries from a batch of %d bytes have read %d", batch.Len(), read)
	}
}

// urgentBetween gives a stand a backlog of the lowest priority. Its function has one urgent message
// overtake the backlog.
func (s *stand) urgentBetween(backlog int) (overtake func(priority int)) {
	s.declare("q", "x-max-priority", 9)
	to, h := s.find("q").t, s.holder("urgent")
	for i := range backlog {
		s.check(s.publishWithPriority(to, 0, costBody(i)))
	}
	return func(priority int) {
		s.check(s.publishWithPriority(to, priority, "urgent"))
		s.body("q", h, "urgent")
	}
}

func TestAChangeOfPriorityReadsNoMessageTwice(t *testing.T) {
	t.Parallel()
	s, bytesRead := newCountingStand(t)
	const backlog = 100
	overtake, h := s.urgentBetween(backlog), s.holder("h")
	read := bytesRead(func() {
		for i := range backlog {
			s.body("q", h, costBody(i))
			overtake(1 + i%9)
		}
	})
	if read > backlog*costBodyBytes*3/2 {
		t.Errorf("%d messages of %d bytes between urgent ones have read %d bytes", backlog, costBodyBytes, read)
	}
}

func TestMessagesThatWereSetAsideFollowTheLog(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		meanwhile func(p *partitionState) logstore.Op
		want      []int
	}{
		"taken elsewhere": {func(p *partitionState) logstore.Op { op, _ := p.cursor.move(2); return op }, []int{2, 3, 4}},
		"cursor set back": {func(p *partitionState) logstore.Op { op, _ := p.cursor.move(0); return op }, []int{0, 1, 2}},
		"one deleted":     {func(p *partitionState) logstore.Op { return logstore.Delete(p.shard, one(2)) }, []int{1, 3, 4}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStand(t)
			overtake, h := s.urgentBetween(10), s.holder("h")
			s.get("q", h)
			overtake(5)
			q := s.find("q")
			if len(q.taker.aside) != 1 {
				t.Fatalf("%d partitions are set aside", len(q.taker.aside))
			}
			_, err := s.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{c.meanwhile(&q.parts[0])}})
			s.check(err)
			var got []got
			for len(got) < len(c.want) {
				got = append(got, s.takeSome("q", h, len(c.want)-len(got))...)
			}
			for i, g := range got {
				if g.body != costBody(c.want[i]) {
					t.Errorf("message %d is %s, want %d", i, strings.TrimLeft(g.body, "0"), c.want[i])
				}
			}
		})
	}
}

func TestADueRetryReadsNoLaterOnes(t *testing.T) {
	t.Parallel()
	s, bytesRead := newCountingStand(t)
	created, err := s.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.CreateShard("retries")}})
	s.check(err)
	const waiting = 1000
	var ops []logstore.Op
	for i := range int64(waiting) {
		b := record.NewBuilder()
		b.Append(i, nil, retry{offset: i}.appendTo(nil), nil)
		batch, err := b.Build()
		s.check(err)
		ops = append(ops, logstore.AppendBatch(created.Shard(0), batch))
	}
	_, err = s.store.Commit(t.Context(), logstore.Txn{Do: ops})
	s.check(err)
	for _, due := range []int64{1, 500} {
		var head retryHead
		read := bytesRead(func() { head, err = s.v.readRetries(created.Shard(0), due-1) })
		if err != nil || int64(len(head.retries)) != due || head.end != due || head.nextDue != due || read > 4*(100*due+retryFirstBytes) {
			t.Errorf("%d due: %d found, the next at %d, and %d bytes read (%v)", due, len(head.retries), head.nextDue, read, err)
		}
	}
}
