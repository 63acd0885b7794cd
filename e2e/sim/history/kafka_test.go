package history

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/polylog-broker/polylog/e2e/kafkatxn"
)

// sessionTimeout is how long a group waits for a member that has dropped its connection.
const sessionTimeout = 10 * time.Second

// transactionTimeout is how long the readers wait for a producer that has dropped its connection.
const transactionTimeout = 15 * time.Second

// leavingTime is how long a Kafka client may take to leave its group and commit.
const leavingTime = 5 * time.Second

// kafkaOptions returns options for a client, and a function that closes it within leavingTime.
func (v *visit) kafkaOptions(more ...kgo.Opt) (_ []kgo.Opt, leave func(closeClient func())) {
	v.roams.Store(true)
	ctx, drop := context.WithCancel(context.Background())
	opts := []kgo.Opt{
		kgo.WithContext(ctx), kgo.SeedBrokers(v.node.Kafka), kgo.DialTimeout(3 * time.Second), kgo.MetadataMinAge(500 * time.Millisecond),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ProducerBatchCompression(pick(v.rand, kgo.NoCompression(), kgo.SnappyCompression())),
	}
	if v.reader == nil && v.flow.name != probeQueue {
		opts = append(opts, v.producerHabits()...)
	}
	if v.user == restricted {
		opts = append(opts, kgo.SASL(plain.Auth{User: v.user, Pass: v.user}.AsMechanism()))
	}
	return append(opts, more...), func(closeClient func()) {
		defer drop()
		defer time.AfterFunc(pick(v.rand, 0, leavingTime, leavingTime, leavingTime), drop).Stop()
		closeClient()
	}
}

// producerHabits makes some producers speak the protocol before KIP-890, as most clients do. Some
// have a bad link and little patience, so that a request arrives after its own repetition.
func (v *visit) producerHabits() (opts []kgo.Opt) {
	if v.rand.IntN(2) == 0 {
		opts = append(opts, kgo.MaxVersions(kversion.V3_9_0()))
	}
	if v.drawsLossy() {
		opts = append(opts, kgo.Dialer(v.dialLossy))
		opts = append(opts, kgo.RequestTimeoutOverhead(time.Second), kgo.ProduceRequestTimeout(time.Second))
	}
	return opts
}

func (v *visit) withKafka(f func(*kgo.Client) error, more ...kgo.Opt) error {
	opts, leave := v.kafkaOptions(more...)
	c, err := kgo.NewClient(opts...)
	if err != nil {
		return err
	}
	defer leave(c.Close)
	return f(c)
}

func (v *visit) record(m *message) *kgo.Record {
	r := &kgo.Record{Topic: v.flow.name, Value: m.body()}
	if m.priority > 0 {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: "x-priority", Value: fmt.Append(nil, m.priority)})
	}
	if m.delay > 0 {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: "x-delay", Value: fmt.Append(nil, m.delay.Milliseconds())})
	}
	if v.kind.derives {
		v.derive(r)
	}
	return r
}

func placeOf(r *kgo.Record) place { return place{r.Topic, r.Partition, r.Offset} }

// write produces messages, and calls stored for each that the broker has acknowledged. It returns
// when all are answered, or when the visit ends.
func (v *visit) write(c *kgo.Client, ms []*message, stored func(*message)) error {
	return v.beginWrite(c, ms, stored)()
}

// beginWrite is write, but leaves the waiting to its result.
func (v *visit) beginWrite(c *kgo.Client, ms []*message, stored func(*message)) (wait func() error) {
	answers := make(chan error, len(ms))
	for _, m := range ms {
		c.Produce(v.ctx, v.record(m), func(r *kgo.Record, err error) {
			// A record that is delayed or changes its partition has no offset yet. Neither has a
			// repeated record whose original is deleted already.
			if err == nil && r.Offset >= 0 && m.delay == 0 && !v.flow.has("priority", "quorum") {
				v.locate(m, placeOf(r))
			}
			if err == nil {
				v.identify(r.ProducerID)
				stored(m)
			}
			v.checkAnswer(err)
			answers <- err
		})
	}
	return func() (err error) {
		for range ms {
			select {
			case answer := <-answers:
				err = errors.Join(err, answer)
			case <-v.ctx.Done():
				return v.ctx.Err()
			}
		}
		return err
	}
}

// mayBeRefused reports whether the broker can have a reason to refuse a writer's records.
func (v *visit) mayBeRefused() bool {
	return v.user == restricted || v.flow.reaches("schema", "reject")
}

// checkAnswer judges the outcome of a record. No fault of the broker is a reason for an error that
// a client does not retry, except that a transaction may have ended meanwhile.
func (v *visit) checkAnswer(err error) {
	refusal, is := errors.AsType[*kerr.Error](err)
	isFatal := is && !refusal.Retriable
	isExplained := v.mayBeRefused() || v.ctx.Err() != nil || v.kind.transacts && refusal != kerr.OutOfOrderSequenceNumber
	if v.judges(checkProducer, isFatal && isExplained) && isFatal {
		v.wrong("fatal", "%s has done nothing wrong, and gets %v", v.name, err)
	}
}

// produce is an idempotent producer. Most have several requests under way, and repeat them all
// after a lost connection.
func produce(v *visit) error {
	ahead, opts := 0, []kgo.Opt(nil)
	if !v.mayBeRefused() { // by default, franz-go hides a broken sequence by beginning a new one
		ahead, opts = pick(v.rand, 0, 4, 20), append(opts, kgo.StopProducerOnDataLossDetected(), kgo.ProducerLinger(0))
	}
	return v.withKafka(func(c *kgo.Client) (err error) {
		var waits []func() error
		for err == nil && v.goesOn() {
			if waits = append(waits, v.beginWrite(c, v.burst(), func(m *message) { v.confirm(m) })); len(waits) > ahead {
				err, waits = waits[0](), waits[1:]
			}
		}
		return err
	}, opts...)
}

func transact(v *visit) error {
	return v.withKafka(func(c *kgo.Client) (err error) {
		for err == nil && v.goesOn() {
			err = v.transactOnce(c)
		}
		return err
	}, kgo.TransactionalID(v.name), kgo.TransactionTimeout(transactionTimeout))
}

func (v *visit) transactOnce(c *kgo.Client) error {
	if err := c.BeginTransaction(); err != nil {
		return err
	}
	ms := v.burst()
	v.hide(isOpen, ms...)
	if err := v.write(c, ms, func(*message) {}); err != nil {
		return err
	}
	if !sleep(v.ctx, v.pause()/2) {
		return nil
	}
	if v.rand.IntN(4) == 0 {
		v.hide(isAborted, ms...)
		return c.EndTransaction(v.ctx, kgo.TryAbort)
	}
	v.commitWhole(ms)
	err := c.EndTransaction(v.ctx, kgo.TryCommit)
	if v.judged(checkCommit); err == nil {
		v.confirm(ms...)
	} else if slices.ContainsFunc(commitRefusals, func(refusal error) bool { return errors.Is(err, refusal) }) {
		v.wrong("flushed", "%s cannot commit %d, whose records were all acknowledged: %v", v.name, ms[0].number, err)
	}
	return err
}

// commitRefusals are the answers to a commit that blame the records. After a timeout or a fault a
// producer gets others.
var commitRefusals = []error{kerr.PolicyViolation, kerr.MessageTooLarge, kerr.InvalidRecord, kerr.TransactionAbortable}

// poll returns the next records, and none when the visit has ended.
func (v *visit) poll(from func(context.Context) kgo.Fetches) []*kgo.Record {
	for v.ctx.Err() == nil {
		fetches := from(v.ctx)
		if records := fetches.Records(); len(records) > 0 {
			return records
		}
		if err := fetches.Err(); err != nil && v.ctx.Err() == nil {
			v.note("", "%s: %v", v.name, err)
			sleep(v.ctx, time.Second)
		}
	}
	return nil
}

// readAll handles records until the visit ends.
func (v *visit) readAll(c *kgo.Client, after func([]*kgo.Record)) error {
	for records := v.poll(c.PollFetches); len(records) > 0; records = v.poll(c.PollFetches) {
		for _, r := range records {
			m := v.see(r.Value)
			v.locate(m, placeOf(r))
			v.handle(m)
		}
		after(records)
	}
	return nil
}

func fetch(v *visit) error {
	return v.withKafka(func(c *kgo.Client) error { return v.readAll(c, func([]*kgo.Record) {}) },
		kgo.ConsumeTopics(v.from), kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd().Relative(-20)))
}

// group returns the name of the client's group. The share group that takes from a queue has the
// queue's name.
func (c *client) group() string {
	if c.kindName == "worker" {
		return c.flow.name
	}
	return c.flow.name + "-" + c.kindName
}

// startGroup commits offsets, so that a queue keeps its records for the group.
func startGroup(c *client) {
	c.mustCommand("group", "reset", c.group(), c.flow.name, "-to", "earliest")
}

func (v *visit) groupOptions() []kgo.Opt {
	// A queue promises a group an offset in each partition, so a reset to the end would be a loss.
	start := kgo.NewOffset().AtStart()
	if v.flow.isQueue {
		start = start.AtEnd()
	}
	opts := []kgo.Opt{
		kgo.ConsumeTopics(v.from), kgo.ConsumerGroup(v.group()), kgo.ConsumeResetOffset(start), kgo.MetadataMaxAge(20 * time.Second),
		kgo.SessionTimeout(sessionTimeout), kgo.RebalanceTimeout(sessionTimeout),
	}
	if v.kindName == "consumer" {
		opts = append(opts, kgo.ServerSideBalancer())
	}
	return opts
}

func readAsGroup(v *visit) error {
	return v.withKafka(func(c *kgo.Client) error {
		return v.readAll(c, func(records []*kgo.Record) { c.MarkCommitRecords(records...) })
	}, append(v.groupOptions(), kgo.AutoCommitMarks(), kgo.AutoCommitInterval(time.Second))...)
}

func startShareGroup(c *client) {
	c.configure(kmsg.ConfigResourceTypeGroupConfig, c.group(), "share.auto.offset.reset", "earliest", "share.delivery.count.limit", "1000")
}

// configure sets pairs of name and value for a group or a broker.
func (c *client) configure(kind kmsg.ConfigResourceType, name string, settings ...string) {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kind, ResourceName: name}
	for i := 0; i < len(settings); i += 2 {
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: settings[i], Value: &settings[i+1]})
	}
	req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}
	var login []kgo.Opt
	if kind == kmsg.ConfigResourceTypeBroker { // once there are users, that takes an administrator
		login = append(login, kgo.SASL(plain.Auth{User: "guest", Pass: "guest"}.AsMechanism()))
	}
	c.insist(c.name+" configures its group", func(ctx context.Context) error {
		return c.newVisit(ctx).withKafka(func(k *kgo.Client) error {
			res, err := req.RequestWith(ctx, k)
			if err != nil {
				return err
			}
			return kerr.ErrorForCode(res.Resources[0].ErrorCode)
		}, login...)
	})
}

func share(v *visit) error {
	var isRefused atomic.Bool
	answered := kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
		if !results.Ok() {
			isRefused.Store(true)
		}
	})
	released := map[*message]time.Time{}
	return v.withKafka(func(c *kgo.Client) error {
		for records := v.poll(c.PollFetches); len(records) > 0; records = v.poll(c.PollFetches) {
			var accepted []*message
			for _, r := range records {
				m := v.take(r.Value, r.DeliveryCount() == 1)
				v.checkShareRetry(m, released[m])
				verdict := v.work(m)
				delete(released, m)
				if v.kind.hasLetterTopic && (verdict == giveBack || verdict == fail) {
					released[m] = time.Now()
				}
				r.Ack([]kgo.AckStatus{accept: kgo.AckAccept, giveBack: kgo.AckRelease, fail: kgo.AckRelease, reject: kgo.AckReject}[verdict])
				if verdict == accept {
					accepted = append(accepted, m)
				}
			}
			if err := v.flushAcks(c); err != nil {
				return err
			}
			// A group that reads along settles records, and a requeue at the tail gives a message another.
			if isRefused.Swap(false) {
				clear(released)
			} else if v.kind.takes || !v.flow.has("tail") {
				v.settle(accepted...)
			}
		}
		return nil
	}, kgo.ShareGroup(v.group()), kgo.ConsumeTopics(v.from), kgo.ShareMaxRecords(pick[int32](v.rand, 1, 10, 100)), answered)
}

// flushAcks asks again each second. After a retriable error, franz-go keeps the acknowledgements
// for its next request, and makes none by itself while it has records that nobody has polled.
func (v *visit) flushAcks(c *kgo.Client) error {
	for {
		ctx, cancel := context.WithTimeout(v.ctx, time.Second)
		err := c.FlushAcks(ctx)
		if cancel(); err == nil || v.ctx.Err() != nil {
			return err
		}
	}
}

func (c *client) copyTopic() string { return c.flow.name + "-copy" }

// startCopying makes the topic to which the copiers write, and a client that reads it. That client
// handles the messages for them, and finds any that they have copied twice.
func startCopying(c *client) {
	if c.named[c.copyTopic()]++; c.named[c.copyTopic()] > 1 {
		return
	}
	c.mustCommand("topic", "create", c.copyTopic(), "-partitions", "2")
	checker := c.newClient("read", c.flow, "copies", clientKind{visit: readAsGroup, owedNone: true})
	checker.from, checker.reader = c.copyTopic(), c.reader
	c.start(checker)
}

// copyOnce copies records, and commits its offsets in the same transaction.
func copyOnce(v *visit) error {
	opts, leave := v.kafkaOptions(append(v.groupOptions(), kgo.TransactionalID(v.name), kgo.TransactionTimeout(sessionTimeout/2))...)
	s, err := kgo.NewGroupTransactSession(opts...)
	if err != nil {
		return err
	}
	defer leave(s.Close)
	for records := v.poll(s.PollFetches); len(records) > 0; records = v.poll(s.PollFetches) {
		if err := s.Begin(); err != nil {
			return err
		}
		first := kgo.AbortingFirstErrPromise(s.Client())
		for _, r := range records {
			v.locate(v.see(r.Value), placeOf(r))
			s.Produce(v.ctx, &kgo.Record{Topic: v.copyTopic(), Value: r.Value}, first.Promise())
		}
		if err := s.Client().Flush(v.ctx); err != nil {
			return err
		}
		if first.Err() == nil && v.writing.Err() == nil && (!v.hasAborted || v.rand.IntN(16) == 0) {
			return v.abortWithOffset(s, records[len(records)-1])
		}
		if _, err := s.End(v.ctx, kgo.TransactionEndTry(first.Err() == nil && v.rand.IntN(8) > 0)); err != nil {
			return err
		}
	}
	return nil
}

// abortWithOffset ends a visit, so that the next one begins at the offsets that the broker has.
func (v *visit) abortWithOffset(s *kgo.GroupTransactSession, after *kgo.Record) error {
	if err := kafkatxn.SendOffset(v.ctx, s.Client(), v.name, v.group(), after); err != nil {
		return err
	}
	v.hasAborted = true
	v.note("", "%s: aborts with an offset", v.name)
	_, err := s.End(v.ctx, kgo.TryAbort)
	return err
}
