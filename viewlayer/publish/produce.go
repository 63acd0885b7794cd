package publish

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Produced is a Kafka producer's batch for one partition, and what has become of it.
type Produced struct {
	Topic     *topic.Topic
	Partition int32
	Shard     logstore.Shard
	Batch     record.Batch // valid, and checked by Checker
	Sequence  Sequence     // nil unless the producer is idempotent
	// TotalKey is where a Kafka transaction counts its routed messages. The end of the transaction
	// must remove the key. Without one, each batch is judged as if it were the only one.
	TotalKey string

	// Append sets Stored, Repeated or Err.
	Stored   bool
	Base     int64 // the offset of the stored batch, or UnknownOffset
	Repeated bool  // the batch was stored earlier
	Err      error

	rules        recordRules
	claims       claims
	schemaCheck  topic.SchemaCheck // nil unless the topic has a schema
	misfitsFrom  int64             // the records before this index have been counted if they do not fit
	delayed      bool              // a record has asked for a delay
	misplaced    bool              // a record belongs in another partition by its priority
	parts        []logstore.Op     // store the batch, if it is split
	shards       []logstore.Shard  // of the topic, to which parts append
	routedBefore bool              // an earlier attempt has routed the records
	atCommit     bool              // the batch is stored, and its transaction commits
}

// UnknownOffset is the offset of a batch that was split, whose records have no consecutive offsets.
const UnknownOffset = -1

// Sequence makes a batch idempotent.
type Sequence interface {
	// Begin adds to a transaction the conditions and operations that record the batch's sequence,
	// unless the batch is repeated or refused. It is called again after a conflict.
	Begin(ctx context.Context, txn *logstore.Txn) (repeated bool, err error)
}

// Appender stores the batches of Kafka producers. Append may be called from any goroutine.
type Appender struct {
	Store  *logstore.Store
	Gate   Gate   // nil if there are no queues
	Router Router // nil if there are no exchanges
	Now    func() time.Time
	// Reserve waits until so many bytes of memory may be used for copying records.
	Reserve func(bytes int64) (release func())
}

// appendBytes bounds the batches of one transaction, so that one request does not hold up all other
// writers. A larger batch is alone in its transaction.
const appendBytes = 8 << 20

// Append stores the batches in as few transactions as it can, without waiting for the disk. It
// returns the number of the last transaction, or 0 if it has stored nothing.
func (a *Appender) Append(ctx context.Context, batches []*Produced) (seq uint64) {
	for _, p := range batches {
		p.sealMarks()
	}
	for len(batches) > 0 {
		n := together(batches)
		if err := cmp.Or(batches[0].Topic.CheckWritable(), batches[0].checkTransactional()); err != nil { // such a batch is alone
			batches[0].Err = err
		} else if batches[0].isCopied() {
			seq = max(seq, a.appendCopied(ctx, batches[:1]))
		} else {
			seq = max(seq, a.appendInPortions(ctx, batches[:n]))
		}
		batches = batches[n:]
	}
	return seq
}

func (p *Produced) isSplit() bool { return p.delayed || p.misplaced }

// isCopied reports whether storing the batch takes copies of its records.
func (p *Produced) isCopied() bool { return p.isSplit() || p.isRewritten() || p.Topic.IsRouted() }

// isAlone reports whether the batch needs a transaction of its own, so that it can be refused
// alone.
func (p *Produced) isAlone() bool {
	return p.isCopied() || p.Topic.Overflow != topic.Unlimited || p.Topic.Importing
}

// isOpen reports whether nothing has been decided about the batch yet.
func (p *Produced) isOpen() bool { return p.Err == nil && !p.Repeated }

// together returns how many of the first batches can share a transaction: at least one.
func together(batches []*Produced) int {
	if len(batches) == 1 || batches[0].isAlone() {
		return 1
	}
	size, sequenced := 0, map[logstore.Shard]bool{}
	for i, p := range batches {
		size += p.Batch.Len()
		// The sequence of a second batch for a shard depends on that of the first.
		if i > 0 && (p.isAlone() || size > appendBytes || p.Sequence != nil && sequenced[p.Shard]) {
			return i
		}
		if p.Sequence != nil {
			sequenced[p.Shard] = true
		}
	}
	return len(batches)
}

// routedOverhead is about how much larger than its record a routed message is.
const routedOverhead = 128

// copyBytes returns the memory that a batch's records and their copies take.
func copyBytes(b record.Batch) int64 {
	if b.Codec() == record.None {
		return 4 * int64(b.Len())
	}
	return 4 * SplitMax
}

// copyingBytes returns the memory that appendCopied takes.
func (p *Produced) copyingBytes() (size int64) {
	if p.Topic.IsRouted() {
		size = RoutingBytes(p.Batch)
	} else if p.isSplit() {
		size = copyBytes(p.Batch)
	}
	if p.isRewritten() {
		size += p.rewritingBytes()
	}
	return size
}

// appendCopied stores one batch that is rewritten, split or routed. The sequence of a split batch
// stays with the named partition, so a repeated batch is still recognized.
func (a *Appender) appendCopied(ctx context.Context, one []*Produced) (seq uint64) {
	p := one[0]
	var inbox logstore.Shard
	if p.delayed {
		if inbox, p.Err = CreateInbox(ctx, a.Store); p.Err != nil {
			return 0
		}
	}
	defer a.Reserve(p.copyingBytes())()
	if p.isRewritten() {
		w, sent := rewriters.Get().(*rewriter), p.Batch
		defer func() { p.Batch = sent; w.giveBack() }()
		if p.Batch, p.Err = w.rewrite(sent, &p.claims); p.Err != nil {
			return 0
		}
	}
	if p.isSplit() {
		defer func() { p.parts = nil }()
		if p.parts, p.shards, p.Err = split(p.Batch, p.Topic, p.Partition, inbox, a.Now().UnixMilli()); p.Err != nil {
			return 0
		}
	}
	return a.appendTogether(ctx, one)
}

// appendTogether appends in one transaction. If one of the batches makes that fail, it tries them
// one by one.
func (a *Appender) appendTogether(ctx context.Context, batches []*Produced) (seq uint64) {
	for {
		txn, appends := logstore.Txn{Do: make([]logstore.Op, 0, 2*len(batches)), Wait: logstore.Relaxed}, 0
		for _, p := range batches {
			if p.addTo(ctx, &txn) {
				appends++
			}
		}
		if appends == 0 {
			return 0
		}
		res, err := a.commit(ctx, txn, batches[0])
		switch {
		case err == nil || isFinal(err) || len(batches) == 1 && !errors.Is(err, logstore.ErrConflict):
			return finish(batches, &res, err)
		case len(batches) > 1:
			for i, p := range batches {
				if p.isOpen() {
					seq = max(seq, a.appendTogether(ctx, batches[i:i+1]))
				}
			}
			return seq
		}
		// The producer's state has changed since Begin.
	}
}

// addTo makes the batch part of a transaction, unless it is repeated or refused.
func (p *Produced) addTo(ctx context.Context, txn *logstore.Txn) bool {
	if p.Sequence != nil {
		p.Repeated, p.Err = p.Sequence.Begin(ctx, txn)
		if !p.isOpen() {
			return false
		}
	}
	if p.isSplit() {
		txn.Do = append(txn.Do, p.parts...)
	} else {
		txn.Do = append(txn.Do, logstore.AppendBatch(p.Shard, p.Batch))
	}
	return true
}

// commit commits the transaction that begins with a batch, if the batch's queue has room for it.
func (a *Appender) commit(ctx context.Context, txn logstore.Txn, first *Produced) (logstore.Result, error) {
	if first.Topic.IsRouted() {
		return a.commitRouted(ctx, txn, first)
	}
	if a.Gate != nil && first.Topic.Overflow != topic.Unlimited {
		admission, err := AdmitBatch(ctx, a.Gate, first.Topic, first.Batch)
		if err != nil {
			return logstore.Result{}, err
		}
		defer admission.End(ctx)
	}
	return a.Store.Commit(ctx, txn)
}

// finish gives the open batches the outcome of their transaction, and returns its number or 0.
func finish(batches []*Produced, res *logstore.Result, err error) (seq uint64) {
	appends := 0
	for _, p := range batches {
		if !p.isOpen() {
			continue
		}
		if p.Stored, p.Base, p.Err = err == nil, UnknownOffset, err; p.Stored && !p.isSplit() {
			p.Base = res.Base(appends)
		}
		appends++
	}
	if err != nil {
		return 0
	}
	return res.Seq
}

// isFinal reports whether trying the parts of a failed transaction would be useless or harmful.
func isFinal(err error) bool {
	_, failed := errors.AsType[*logstore.FailedError](err)
	_, unknown := errors.AsType[*logstore.UnknownOutcomeError](err)
	_, unavailable := errors.AsType[*logstore.UnavailableError](err)
	return failed || unknown || unavailable || errors.Is(err, logstore.ErrClosed) ||
		errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}
