package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/turnstile"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/direct"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/producer"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/quota"
	"github.com/polylog-broker/polylog/viewlayer/topic"
	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

// Produce (0): v0 to v13.
//
// v0 to v2 carry unsupported record formats, so every partition gets UNSUPPORTED_VERSION. They are
// listed because librdkafka compresses only for a broker that lists them (KAFKA-18659); Kafka does
// the same since 4.0. v3 brings record batches (KIP-98), v5 the log start offset, v7 zstd
// (KIP-110), v8 error messages (KIP-467), v9 is flexible, v10 names the current leader in errors,
// v12 has implicit transactions, v13 topic ids (KIP-516).

type produced struct {
	publish.Produced
	call *call
	in   *kmsg.ProduceRequestTopic
	out  *kmsg.ProduceResponseTopicPartition
	// duplicate is set when the batch is in the log already.
	duplicate *producer.Duplicate

	// These fields are set for an idempotent batch.
	preceding *produced         // the producer's previous batch for the partition in the same write
	begun     *logstore.Txn     // the last attempt that accepted the batch's sequence number
	decision  producer.Decision // the decision in that attempt
}

// produce appends the valid batches. If the client expects a response, it responds once they are
// durable.
func (c *call) produce() {
	req := c.req.(*kmsg.ProduceRequest)
	resp := req.ResponseKind().(*kmsg.ProduceResponse)
	c.meter.Charge(quota.Produce, float64(len(c.frame)))
	parts := c.checkProduce(req, resp, c.server.opts.Now().UnixMilli())
	isQuick := !c.server.isClustered() && !slices.ContainsFunc(parts, mayAwaitDisk) && c.directBytes(parts) == 0
	c.conn.submit(newProduceWrite(checkedProduce{c, req, resp, parts}, isQuick), isQuick)
}

// mayAwaitDisk reports whether the batch may require measuring a queue, which waits until the
// queue's earlier messages are readable.
func mayAwaitDisk(p produced) bool {
	return p.Topic.IsRouted() || p.Topic.Overflow == topic.RejectPublish
}

// directBytes returns the size of a request's batches for the bucket, or 0 if they cannot be
// uploaded now. Requests that arrive during an upload can share the next one.
func (c *call) directBytes(parts []produced) (bytes int) {
	for i := range parts {
		if parts[i].MayGoDirect() && parts[i].Batch.Len() >= direct.BatchMin {
			bytes += parts[i].Batch.Len()
		}
	}
	if s := c.server.opts.Store; bytes == 0 || !s.MayPack(bytes) || s.PackStats().Failure != nil {
		return 0
	}
	return bytes
}

// answer responds to a request whose batches have their outcomes, once transaction seq is durable.
func (r checkedProduce) answer(seq uint64) {
	c, resp, parts := r.call, r.resp, r.parts
	c.conn.retries.note(r, c.server.opts.Now)
	switch {
	case r.req.Acks == 0:
		if err := firstError(resp); err != nil {
			c.hangUp(err) // with acks=0, closing the connection is the only way to report an error
			return
		}
		c.unconfirmed = seq
		c.respondNothing()
	case slices.ContainsFunc(parts, func(p produced) bool { return p.duplicate != nil }):
		c.conn.work.Go(func() {
			c.locate(parts) // locate waits until the earlier writes are durable
			c.answerDurable(seq, parts, resp)
		})
	default:
		c.answerDurable(seq, parts, resp)
	}
}

// produceContext returns a context with the client's timeout in a cluster. On a single node,
// ordering takes only microseconds, so no timeout is needed.
func (c *call) produceContext(req *kmsg.ProduceRequest) (context.Context, context.CancelFunc) {
	if !c.server.isClustered() || req.TimeoutMillis <= 0 {
		return c.conn.ctx, func() {}
	}
	return context.WithTimeout(c.conn.ctx, time.Duration(req.TimeoutMillis)*time.Millisecond)
}

// partitionsInline bounds the responses that are encoded on the log's goroutines, to about 50 µs.
// The log then knows how many requests wait for an fsync, and can let them share it.
const partitionsInline = 512

// answerDurable responds once transaction seq is durable. 0 means that there is no transaction.
func (c *call) answerDurable(seq uint64, parts []produced, resp *kmsg.ProduceResponse) {
	if seq == 0 {
		c.confirmed = confirmedRecords(parts) // all confirmed records are duplicates
		c.respond(resp)
		return
	}
	await := logstore.Notifier{Store: c.server.opts.Store}.WhenDurable
	if cap(parts) > partitionsInline { // the capacity includes the refused partitions
		await = c.server.durable.await
	}
	await(seq, func(err error) {
		if err != nil {
			for i := range parts {
				parts[i].fail(err)
			}
		}
		c.confirmed = confirmedRecords(parts)
		c.respond(resp)
	})
}

// confirmedRecords counts the records of the partitions that are answered without an error.
func confirmedRecords(parts []produced) (n int) {
	for i := range parts {
		if parts[i].out.ErrorCode == codeNone {
			n += int(parts[i].Batch.Count())
		}
	}
	return n
}

// fail sets err as the partition's result.
func (p *produced) fail(err error) {
	if p.out.ErrorCode == codeNone {
		p.countRefusal(err)
	}
	failProduced(p.out, err)
}

func failProduced(out *kmsg.ProduceResponseTopicPartition, err error) {
	if out.ErrorCode == codeNone {
		out.ErrorCode, out.ErrorMessage = produceRule.code(err), errorMessage(err)
		out.BaseOffset, out.LogAppendTime, out.LogStartOffset = -1, -1, -1
	}
}

// firstError returns the request's first error, for a client that expects no response.
func firstError(resp *kmsg.ProduceResponse) error {
	for i := range resp.Topics {
		for j := range resp.Topics[i].Partitions {
			if p := &resp.Topics[i].Partitions[j]; p.ErrorCode != codeNone {
				why := ""
				if p.ErrorMessage != nil {
					why = ": " + *p.ErrorMessage
				}
				return fmt.Errorf("a produce request with acks=0 to partition %d of topic '%s' failed with error %d%s",
					p.Partition, resp.Topics[i].Topic, p.ErrorCode, why)
			}
		}
	}
	return nil
}

// checkProduce records the request's errors in the response, and returns the partitions that can be
// appended to.
func (c *call) checkProduce(req *kmsg.ProduceRequest, resp *kmsg.ProduceResponse, now int64) []produced {
	all := 0
	resp.Topics = make([]kmsg.ProduceResponseTopic, len(req.Topics))
	for i := range req.Topics {
		all += len(req.Topics[i].Partitions)
	}
	parts := make([]produced, 0, all)
	var refused error
	switch {
	case c.version < 3:
		refused = batchErrorf(codeUnsupportedVersion, "Produce v%d uses an unsupported record format; use Produce v3 or later", c.version)
	case req.Acks < -1 || req.Acks > 1:
		refused = batchErrorf(codeInvalidRequiredAcks, "acks must be -1, 0 or 1, not %d", req.Acks)
	case req.TransactionID != nil:
		refused = c.conn.allowTransaction(access.Put, *req.TransactionID)
	}
	for i := range req.Topics {
		rt, out := &req.Topics[i], &resp.Topics[i]
		out.Topic, out.TopicID = rt.Topic, rt.TopicID
		out.Partitions = make([]kmsg.ProduceResponseTopicPartition, len(rt.Partitions))
		var t *topic.Topic
		err := refused
		if err == nil {
			t, err = c.findWritable(rt)
		}
		for j := range rt.Partitions {
			rp, po := &rt.Partitions[j], &out.Partitions[j]
			po.Default()
			po.Partition = rp.Partition
			parts = append(parts, produced{call: c, in: rt, out: po})
			p, perr := &parts[len(parts)-1], err
			p.Topic, p.Partition = t, rp.Partition
			if perr == nil {
				p.Shard, perr = partition(t, rp.Partition)
			}
			if perr == nil {
				c.server.turnstile.Pass(&c.conn.effort)
				perr = c.server.checkBatch(p, rp.Records, c.version, now)
				c.conn.effort += turnstile.Message + turnstile.Bytes(len(rp.Records))
			}
			if perr == nil {
				c.conn.effort += turnstile.Copy * turnstile.Effort(p.Batch.Count())
			}
			if perr != nil {
				p.fail(perr)
				parts = parts[:len(parts)-1]
			}
		}
	}
	return parts
}

func (c *call) findWritable(rt *kmsg.ProduceRequestTopic) (*topic.Topic, error) {
	var t *topic.Topic
	var err error
	if c.version >= 13 {
		t, err = c.conn.findID(access.Put, rt.TopicID)
	} else {
		t, err = c.conn.find(access.Put, rt.Topic)
	}
	if err == nil && t.IsReadOnly() {
		return nil, &readOnlyError{t.Name}
	}
	return t, err
}

func (s *Server) newAppender() *publish.Appender {
	// withScratch could deadlock here, because measuring a limited queue takes scratch memory too.
	reserve := func(bytes int64) func() {
		taken, _ := s.decode.take(bytes, nil)
		return func() { s.decode.give(taken) }
	}
	return &publish.Appender{Store: s.opts.Store, Gate: s.opts.Gate, Router: s.opts.Router, Now: s.opts.Now, Reserve: reserve}
}

// noteOutcome fills in the response for a batch that the appender has processed.
func (p *produced) noteOutcome() {
	p.preceding, p.begun, p.decision = nil, nil, producer.Decision{}
	if p.Err != nil {
		p.fail(p.Err)
		if errtype.Is[*publish.RouteError](p.Err) || errtype.Is[*publish.TransactionError](p.Err) { // many clients show only the error's code
			p.call.server.complain("kafka: refused a batch: %v", p.Err)
		}
	} else if p.Stored {
		p.call.placed(p, p.Base)
	}
}

// Begin implements publish.Sequence with the producer's state (KIP-98).
func (p *produced) Begin(ctx context.Context, txn *logstore.Txn) (repeated bool, err error) {
	c := p.call
	var conditions []logstore.Condition
	var ops []logstore.Op
	if p.Batch.Transactional() {
		var write logstore.Txn // it escapes, so other batches must not pay for it
		if err := p.joinTransaction(ctx, &write); err != nil {
			return false, err
		}
		conditions, ops = write.If, write.Do
	}
	d, err := c.judge(p, txn)
	if (isGap(err) || errors.Is(err, errOvertakes)) && c.server.isClustered() {
		// Another node may have stored the previous batch, and this node may not have applied it yet.
		if err = c.server.catchUp(ctx); err == nil {
			d, err = c.judge(p, txn)
		}
	}
	if err != nil {
		return false, err
	}
	if p.duplicate = d.Duplicate; p.duplicate != nil {
		return true, nil
	}
	p.begun, p.decision = txn, d
	txn.If, txn.Do = append(append(txn.If, conditions...), d.Conditions...), append(append(txn.Do, ops...), d.Ops...)
	return false, nil
}

func (p *produced) transactionalID() *string { return p.call.req.(*kmsg.ProduceRequest).TransactionID }

// joinTransaction fills an empty txn with the conditions and operations that add a transactional
// batch to its producer's transaction.
func (p *produced) joinTransaction(ctx context.Context, txn *logstore.Txn) error {
	c, b := p.call, p.Batch
	from := c.producer(*p.transactionalID(), b.ProducerID(), b.ProducerEpoch())
	transactions := c.server.opts.Transactions
	if p.Topic.IsRouted() {
		p.TotalKey = transactions.TotalKey(from.ProducerID)
	}
	err := transactions.Write(ctx, txn, from, transaction.Partition{Topic: p.Topic, Index: p.Partition}, c.adding(12))
	if r := p.relocation(); err == nil && len(r.To) > 0 {
		// The named partition's conditions still reject a late batch. Its readers need not wait, because
		// the records are stored in other partitions.
		txn.Do = nil
		err = transactions.WriteRelocated(ctx, txn, from, r)
	}
	err = c.fencingStreams(err)
	if errors.Is(err, transaction.ErrRestored) && c.version >= 11 { // Java would retry UNKNOWN_PRODUCER_ID
		return batchErrorf(codeTransactionAbortable, "%v", err)
	}
	if errors.Is(err, transaction.ErrEnding) { // a retry would put the batch into the next transaction
		return batchErrorf(codeInvalidTxnState, "the transaction is aborted")
	}
	return err
}

// relocation returns where a batch's records are moved. It has no partitions unless priorities move
// records out of the named partition.
func (p *produced) relocation() transaction.Relocation {
	t, partitions := p.Relocated()
	return transaction.Relocation{Named: p.Shard, Sequence: p.Batch.BaseSequence(), Topic: t, To: partitions}
}

// judge decides whether to accept a batch, based on its producer's known state and on the batches
// in txn.
func (c *call) judge(p *produced, txn *logstore.Txn) (d producer.Decision, err error) {
	b := p.Batch
	_, next, err := c.server.opts.Store.Bounds(p.Shard)
	if err != nil {
		return d, err
	}
	d, err = c.server.opts.Producers.BeginAfter(p.precedingIn(txn), producer.Batch{
		Shard: p.Shard, Next: next,
		ProducerID: b.ProducerID(), Epoch: b.ProducerEpoch(), First: b.BaseSequence(), Count: b.LastOffsetDelta() + 1,
	})
	if (d.Unknown || isGap(err)) && p.awaitsRetry() {
		return d, errOvertakes
	}
	if d.Unknown && !b.Transactional() {
		err = c.admitProducer(b.ProducerID())
	}
	return d, err
}

// admitProducer checks the quota once for all partitions that a connection's producer writes to.
func (c *call) admitProducer(id int64) error {
	transactions := c.server.opts.Transactions
	if last := c.conn.admitted.Load(); transactions == nil || last != nil && *last == id {
		return nil
	}
	err := transactions.AdmitProducer(c.conn.namespace, id)
	if err == nil {
		c.conn.admitted.Store(new(id))
	}
	return err
}

// precedingIn returns the decision on the producer's last batch for the partition in txn, if any.
func (p *produced) precedingIn(txn *logstore.Txn) producer.Decision {
	for e := p.preceding; e != nil; e = e.preceding {
		if e.begun == txn {
			return e.decision
		}
	}
	return producer.Decision{}
}

// awaitsRetry reports whether a failed batch must be stored before this one. The connection's retry
// state does not include the current write's failures yet.
func (p *produced) awaitsRetry() bool {
	for e := p.preceding; e != nil; e = e.preceding {
		if b := e.Batch; e.Err != nil && isRetried(produceRule.code(e.Err), b) && producer.SequenceAfter(p.Batch.BaseSequence(), b.BaseSequence()) {
			return true
		}
	}
	return p.call.conn.retries.isBehind(p.in, p.out.Partition, p.Batch)
}

// isGap reports whether a batch was refused because earlier sequences are missing.
func isGap(err error) bool {
	_, gap := errors.AsType[*producer.OutOfOrderSequenceError](err)
	return gap
}

// placed fills in the response for a batch that was appended.
func (c *call) placed(p *produced, base int64) {
	b := p.Batch
	if b.ProducerID() >= 0 {
		c.server.opts.Producers.Appended(p.Shard, b.ProducerID(), b.ProducerEpoch(), b.BaseSequence(), base)
	}
	c.describe(p, base)
	f := &c.server.stats
	f.producedBatches.Add(1)
	f.producedRecords.Add(int64(b.Count()))
	f.producedBytes.Add(int64(b.Len()))
}

// describe fills in a batch's offset in the response.
func (c *call) describe(p *produced, base int64) {
	p.out.BaseOffset = base
	if p.Batch.LogAppendTime() {
		p.out.LogAppendTime = p.Batch.MaxTimestamp()
	}
	if b, err := c.server.bounds(p.Topic, p.Partition); err == nil {
		p.out.LogStartOffset = b.start
	}
}

// locate fills in the offsets of the originals of duplicate batches. It may wait for the disk.
func (c *call) locate(parts []produced) {
	for i := range parts {
		p := &parts[i]
		if p.duplicate == nil {
			continue
		}
		base, err := c.server.opts.Producers.Locate(c.conn.ctx, p.duplicate)
		if err == nil {
			err = p.checkOriginal(base)
		}
		if err != nil {
			p.fail(err)
			continue
		}
		c.describe(p, base)
		if p.Batch.LogAppendTime() {
			p.out.LogAppendTime = -1 // the original's append time is not known
		}
	}
}

// checkOriginal rejects a duplicate whose original belongs to a finished transaction. librdkafka
// reuses a batch's sequence if it aborts while waiting to retry that batch. If the batch was
// stored, the next transaction's records would be dropped as duplicates.
func (p *produced) checkOriginal(base int64) error {
	if !p.Batch.Transactional() || p.isInOpenTransaction(base) {
		return nil
	}
	// Clients abort after this code, and continue in a new epoch.
	return batchErrorf(codeUnknownProducerID, "the sequence %d was used in an earlier transaction", p.Batch.BaseSequence())
}

// isInOpenTransaction reports whether a duplicate's original is in an open transaction. The
// original is at base, unless it was relocated.
func (p *produced) isInOpenTransaction(base int64) bool {
	opts, id := &p.call.server.opts, p.Batch.ProducerID()
	if r := p.relocation(); len(r.To) > 0 {
		return opts.Transactions.HasRelocated(id, r)
	}
	since := transaction.OpenSince(opts.Store, p.Shard, id)
	return since >= 0 && since <= base
}
