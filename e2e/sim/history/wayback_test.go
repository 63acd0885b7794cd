package history

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// In the scene "back", a topic's producer moves here and a group keeps changing sides, while
// `polylog import kafka -follow -back` runs. The topic has one partition, and the producer sends
// one record at a time. So each record lies behind all acknowledged ones with lower numbers.

// handoverTime is more than two rounds of the command, which copy a group's offsets unless there is
// a fault. A group that moves too early may read records again, and must still skip none.
const handoverTime = 4500 * time.Millisecond

type finishedTopic struct {
	*migration
	transacts bool // the markers then give the two sides different offsets
}

func flowBack(s scene, _ time.Duration) {
	t, member := finishedTopic{s.startOldBroker(), rand.IntN(2) == 0}, s.newClient()
	stay := func(at side, records int) {
		t.retryAt(at, "lost", "the group gets new records", member, func(v *visit) error { return t.consume(v, at, records) })
	}
	t.mustAtOld("topic", "create", s.name, "-partitions", "1")
	t.produceUntil(there, func(acknowledged int) bool { return acknowledged == 3 })
	stay(there, 1+rand.IntN(3))
	command := fmt.Sprintf("import kafka %s -topics %s -groups %[2]s", t.old.Kafka, s.name)
	defer t.follow(command + " -follow -back")()
	s.repeat(command + " -finish")
	stopProducer := s.inBackground(1, func(ctx context.Context, _ int) {
		for ctx.Err() == nil {
			t.produceUntil(here, func(acknowledged int) bool { return !sleep(ctx, rand.N(time.Second)) || acknowledged == 10 })
		}
	})
	stay(here, 1+rand.IntN(8))
	for _, at := range []side{there, here} {
		time.Sleep(handoverTime)
		stay(at, 1+rand.IntN(8))
	}
	stopProducer()
	t.retryAt(there, "lost", "all acknowledged records are", member, t.checkOldLog)
}

// produceUntil returns only after an acknowledgement, so the last parcel is confirmed then.
func (t finishedTopic) produceUntil(at side, isEnough func(acknowledged int) bool) {
	opts, acknowledged := []kgo.Opt{kgo.DefaultProduceTopic(t.name)}, 0
	if t.transacts {
		opts = append(opts, kgo.TransactionalID(t.name), kgo.TransactionTimeout(transactionTimeout))
	}
	t.retryAt(at, "stuck", "the producer writes", t.newClient(), func(v *visit) error {
		return v.withKafka(func(c *kgo.Client) error {
			for {
				if t.transacts && v.rand.IntN(4) == 0 {
					if err := t.write(v, c, t.newParcel(at), kgo.TryAbort); err != nil {
						return err
					}
				}
				p := t.newParcel(at)
				if err := t.write(v, c, p, kgo.TryCommit); err != nil {
					return err
				}
				t.confirmParcel(p)
				if acknowledged++; isEnough(acknowledged) {
					return nil
				}
			}
		}, opts...)
	})
}

func (t finishedTopic) write(v *visit, c *kgo.Client, p *parcel, end kgo.TransactionEndTry) error {
	r := &kgo.Record{Value: p.body()}
	if !t.transacts {
		return produceOne(v.ctx, c, r)
	}
	t.mu.Lock()
	p.isAborted = end == kgo.TryAbort
	t.mu.Unlock()
	if err := c.BeginTransaction(); err != nil {
		return err
	}
	if err := produceOne(v.ctx, c, r); err != nil {
		return err
	}
	return c.EndTransaction(v.ctx, end)
}

// consume commits after some new records. It seldom reaches the end, so an offset that the command
// has made too high skips a record.
func (t finishedTopic) consume(v *visit, at side, records int) error {
	return v.withKafka(func(c *kgo.Client) error {
		repeats := 0
		for v.ctx.Err() == nil {
			for _, r := range v.poll(c.PollFetches) {
				if !t.handle(r, at) {
					repeats++
				} else if records--; records == 0 {
					t.note("", "%s: the group has read %d records again %s", t.name, repeats, at)
					err := c.CommitRecords(v.ctx, r)
					_ = c.LeaveGroupContext(v.ctx) // otherwise the member's session expires
					return err
				}
			}
		}
		return v.ctx.Err()
	}, kgo.ConsumeTopics(t.name), kgo.ConsumerGroup(t.name), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit(),
		kgo.SessionTimeout(sessionTimeout), kgo.RebalanceTimeout(sessionTimeout))
}

func (t finishedTopic) handle(r *kgo.Record, at side) (isNew bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.parcelOf(r.Value)
	t.note("", "%s: the group gets %d at offset %d %s", t.name, p.number, r.Offset, at)
	t.judged(checkSkipped)
	if skipped := unhandled(t.parcels[:p.number]); len(skipped) > 0 {
		t.wrong("lost", "the group %s gets %d %s, and has skipped %v", t.name, p.number, at, skipped)
	}
	isNew, p.isHandled = !p.isHandled, true
	return isNew
}

// checkOldLog reads the old broker's topic up to the last parcel. No fault excuses anything.
func (t finishedTopic) checkOldLog(v *visit) error {
	return v.withKafka(func(c *kgo.Client) error {
		var log []int
		for !slices.Contains(log, len(t.parcels)-1) {
			if v.ctx.Err() != nil {
				return fmt.Errorf("%d is missing after %v", len(t.parcels)-1, log)
			}
			for _, r := range v.poll(c.PollFetches) {
				log = append(log, t.checkFollows(log, r))
			}
		}
		return nil
	}, kgo.ConsumeTopics(t.name), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
}

// checkFollows judges the next record of the old broker, and returns its number.
func (t finishedTopic) checkFollows(log []int, r *kgo.Record) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.parcelOf(r.Value).number
	t.judged(checkBack)
	if slices.Contains(log, n) {
		t.wrong("twice", "the old broker has %d of %s again, after %v", n, t.name, log)
	}
	for _, p := range t.parcels[:n] {
		if p.isConfirmed && !slices.Contains(log, p.number) {
			t.wrong("order", "the old broker has %d of %s, and not %d before it: %v", n, t.name, p.number, log)
		}
	}
	return n
}
