package publish

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/direct"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/topic"
	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

// Produced is a Kafka producer's batch for one partition, and the result of appending it.
type Produced struct {
	Topic     *topic.Topic
	Partition int32
	Shard     logstore.Shard
	Batch     record.Batch // valid, and checked by Checker
	Sequence  Sequence     // nil unless the producer is idempotent
	// TotalKey is the log key that stores the size of the Kafka transaction's routed messages. The
	// caller must remove it when the transaction ends. If it is empty, batches are checked alone.
	TotalKey string

	// Append sets Stored, Repeated or Err.
	Stored   bool
	Base     int64 // the offset of the stored batch, or UnknownOffset
	Repeated bool  // the batch was stored earlier
	Err      error
	Worked   time.Duration // time spent copying and routing the records

	rules          recordRules
	copiedHeaders  copiedHeaders
	schemaCheck    topic.SchemaCheck // nil unless the topic has a schema
	violationsFrom int64             // schema violations below this index are already counted
	hasValue       bool              // some record is not a tombstone; set only if rules apply
	delayed        bool              // a record has asked for a delay
	misplaced      bool              // a record belongs in another partition by its priority
	parts          []logstore.Op     // the appends of a split batch
	shards         []logstore.Shard  // the topic's shards that parts append to
	packed         *logstore.Packed  // the upload that may contain the batch
	counted        bool              // an earlier attempt has routed the records
	reported       bool              // an earlier attempt counted the routed messages' schema violations
	conflicted     bool              // an earlier attempt had a conflict; see requireOnce
	caughtUp       *bool             // shared by the batches of one Append; see CatchUpOnce
	appendAt       int               // index among the transaction's appends
	atCommit       bool              // the batch is already stored, and is being routed at commit
}

// UnknownOffset is the offset of a batch that was split, whose records have no consecutive offsets.
const UnknownOffset = -1

// Sequence makes a batch idempotent.
type Sequence interface {
	// Begin adds to a transaction the conditions and operations that record the batch's sequence,
	// unless the batch is repeated or refused. The transaction may already have the producer's
	// preceding batches for the partition. Each further attempt calls Begin with a new transaction.
	Begin(ctx context.Context, txn *logstore.Txn) (repeated bool, err error)
}

// Appender stores the batches of Kafka producers. Append may be called from any goroutine.
type Appender struct {
	Store  *logstore.Store
	Gate   Gate   // nil if there are no queues
	Router Router // nil if there are no exchanges
	Now    func() time.Time
	// Reserve blocks until the given amount of memory is available for copying records.
	Reserve func(bytes int64) (release func())
}

const (
	// appendBytes bounds the batches of one transaction, so that one request does not delay all other
	// writers. A larger batch is alone in its transaction.
	appendBytes = 8 << 20
	// copiedBytes bounds the decompressed records that are copied for one transaction, so that the
	// originals and one copy together fit portionBytes.
	copiedBytes = portionBytes / 2
)

// Append calls AppendFrom with a nil producer.
func (a *Appender) Append(ctx context.Context, batches []*Produced) (seq uint64) {
	return a.AppendFrom(ctx, nil, batches)
}

// AppendFrom stores a connection's batches in as few transactions as it can, without waiting for
// the disk. Each batch is stored or refused as a whole, and those of a partition keep their order.
// AppendFrom returns the number of the last transaction, or 0 if it has stored nothing.
func (a *Appender) AppendFrom(ctx context.Context, from *direct.Producer, batches []*Produced) (seq uint64) {
	caughtUp := false
	for _, p := range batches {
		p.updateChecksum()
		p.caughtUp, p.Err = &caughtUp, cmp.Or(p.Topic.CheckWritable(), p.checkCopyBackSize(), p.checkTransactional())
	}
	batches = withinQuota(pendingBatches(batches))
	a.pack(ctx, from, batches)
	for len(batches) > 0 {
		some := batches[:countCombinable(batches)]
		switch {
		case slices.ContainsFunc(some, (*Produced).isCopied):
			seq = max(seq, a.appendCopied(ctx, some))
		case slices.ContainsFunc(some, (*Produced).needsAdmission):
			seq = max(seq, a.appendTogether(ctx, some))
		default:
			seq = max(seq, a.appendInPortions(ctx, some))
		}
		batches = batches[len(some):]
	}
	return seq
}

// withinQuota returns a connection's batches, or refuses them at its vhost's storage quota. One
// decision for all of them keeps a later batch from overtaking a refused one.
func withinQuota(batches []*Produced) []*Produced {
	if len(batches) == 0 || batches[0].Topic.Catalog() == nil {
		return batches
	}
	t, bytes := batches[0].Topic, 0
	for _, p := range batches {
		bytes += p.Batch.Len()
	}
	quota := t.Catalog().Quotas().Of(t.Namespace)
	if err := quota.Admit(vhostquota.Bytes, bytes); err != nil {
		return admitTombstones(quota, batches, err)
	}
	return batches
}

// admitTombstones refuses all batches except those that free space, and returns the latter.
func admitTombstones(quota vhostquota.Vhost, batches []*Produced, refusal error) []*Produced {
	refused := map[logstore.Shard]bool{}
	for _, p := range batches {
		if refused[p.Shard] || !p.onlyDeletes() || quota.AdmitWithMargin(vhostquota.Bytes, p.Batch.Len()) != nil {
			refused[p.Shard] = true
			finish([]*Produced{p}, nil, refusal)
		}
	}
	return pendingBatches(batches)
}

// onlyDeletes reports whether the batch has only tombstones that compaction will act on.
func (p *Produced) onlyDeletes() bool { return p.rules.needsKey && !p.hasValue && !p.delayed }

func (p *Produced) isSplit() bool { return p.delayed || p.misplaced }

// isCopied reports whether storing the batch takes copies of its records.
func (p *Produced) isCopied() bool { return p.isSplit() || p.isRewritten() || p.Topic.IsRouted() }

// needsAdmission reports whether a queue with a length limit may get the batch's records.
func (p *Produced) needsAdmission() bool {
	return p.Topic.IsRouted() || p.Topic.Overflow != topic.Unlimited
}

// needsOwnTxn reports whether the batch needs a transaction of its own, because it replaces a key
// of its Kafka transaction that the next batch must read.
func (p *Produced) needsOwnTxn() bool {
	return p.Batch.Transactional() && (p.Topic.IsRouted() || p.isSplit())
}

// isDecided reports whether the batch is repeated or refused.
func (p *Produced) isDecided() bool { return p.Err != nil || p.Repeated }

// pendingBatches returns the batches that are neither duplicates nor rejected, without modifying
// batches.
func pendingBatches(batches []*Produced) []*Produced {
	if !slices.ContainsFunc(batches, (*Produced).isDecided) {
		return batches
	}
	return slices.DeleteFunc(slices.Clone(batches), (*Produced).isDecided)
}

// countCombinable returns how many of the first batches can share a transaction: at least one.
func countCombinable(batches []*Produced) int {
	if len(batches) == 1 || batches[0].needsOwnTxn() {
		return 1
	}
	size, copied, sequenced := 0, int64(0), map[logstore.Shard]*Produced{}
	for i, p := range batches {
		size += p.Batch.Len()
		if p.isCopied() {
			copied += p.plainBytes()
		}
		if i > 0 && (p.needsOwnTxn() || size > appendBytes || copied > copiedBytes) {
			return i
		}
		if p.Sequence == nil {
			continue
		}
		// An out-of-sequence batch may duplicate one in this transaction, so it must wait for the commit.
		if last := sequenced[p.Shard]; last != nil && !continues(p.Batch, last.Batch) {
			return i
		}
		sequenced[p.Shard] = p
	}
	return len(batches)
}

// continues reports whether b directly follows last in the same producer's sequence.
func continues(b, last record.Batch) bool {
	return b.ProducerID() == last.ProducerID() && b.ProducerEpoch() == last.ProducerEpoch() &&
		b.BaseSequence() == last.BaseSequence()+last.LastOffsetDelta()+1
}

// routedOverhead is about how much larger than its record a routed message is.
const routedOverhead = 128

func overheadOfRouting(b record.Batch) int64 {
	return min(routedOverhead*int64(b.Count()), WriteBatchMax)
}

func copyBytes(b record.Batch) int64 {
	if b.Codec() == record.None {
		return 4 * int64(b.Len())
	}
	return 4 * SplitMax
}

// plainBytes estimates the decompressed size of the batch.
func (p *Produced) plainBytes() int64 {
	switch {
	case p.Batch.Codec() == record.None:
		return int64(p.Batch.Len())
	case p.copiedHeaders.bytes > 0:
		return min(p.checkedBytes(), SplitMax)
	}
	return SplitMax
}

// copyingBytes returns the memory that appendCopied takes for the batch.
func (p *Produced) copyingBytes() (size int64) {
	if p.Topic.IsRouted() || p.isSplit() {
		size = 4 * p.plainBytes()
	}
	if p.Topic.IsRouted() {
		size += overheadOfRouting(p.Batch)
	}
	if p.isRewritten() {
		size += 3 * p.checkedBytes() // decompressed, rewritten, and compressed again
	}
	return size
}

// appendCopied rewrites and splits batches as needed, and then calls appendTogether. The sequence
// of a split batch stays with the partition that the producer chose, so a repeated batch is still
// recognized.
func (a *Appender) appendCopied(ctx context.Context, batches []*Produced) (seq uint64) {
	var memory int64
	for _, p := range batches {
		memory += p.copyingBytes()
		if p.delayed {
			_, p.Err = CreateInbox(ctx, a.Store)
		}
	}
	defer a.Reserve(memory)()
	for _, p := range pendingBatches(batches) {
		began := a.Now()
		if p.isRewritten() {
			w, sent := rewriters.Get().(*rewriter), p.Batch
			defer func() { p.Batch = sent; w.recycle() }()
			if rewritten, err := w.rewrite(sent, &p.copiedHeaders); err != nil {
				p.Err = err
			} else {
				p.Batch = rewritten
			}
		}
		if p.Err == nil && p.isSplit() {
			defer func() { p.parts = nil }()
			inbox, _ := FindInbox(a.Store)
			p.parts, p.shards, p.Err = split(p.Batch, p.Topic, p.Partition, inbox, began.UnixMilli())
		}
		p.Worked += a.Now().Sub(began)
	}
	return a.appendTogether(ctx, batches)
}

// errSomeRefused means that nothing was committed, because some batches were rejected. Their Err
// fields are set.
var errSomeRefused = errors.New("some batches of the transaction are refused")

// appendTogether appends in one transaction. If some batches are refused, it tries again without
// them. If it cannot tell which batch has made the transaction fail, it tries each half.
func (a *Appender) appendTogether(ctx context.Context, batches []*Produced) (seq uint64) {
	for conflicts := 0; ; {
		txn := beginAll(ctx, pendingBatches(batches))
		if batches = pendingBatches(batches); len(batches) == 0 {
			return 0
		}
		res, err := a.commit(ctx, txn, batches)
		if errors.Is(err, logstore.ErrConflict) { // a producer's state or a binding has changed
			for _, p := range batches {
				p.conflicted = true
			}
			if conflicts++; conflicts == 1 || len(batches) == 1 {
				continue
			}
		}
		switch {
		case errors.Is(err, errSomeRefused) || a.refuseDeleted(batches, err):
		case err == nil || isFinal(err) || len(batches) == 1:
			return finish(pendingBatches(batches), &res, err)
		default:
			half := len(batches) / 2
			return max(a.appendTogether(ctx, batches[:half]), a.appendTogether(ctx, batches[half:]))
		}
	}
}

// beginAll returns the transaction that stores the batches, except the repeated and refused ones.
func beginAll(ctx context.Context, batches []*Produced) logstore.Txn {
	txn, appends := logstore.Txn{Do: make([]logstore.Op, 0, 2*len(batches)), Wait: logstore.Relaxed}, 0
	for _, p := range batches {
		if p.Sequence != nil {
			p.Repeated, p.Err = p.Sequence.Begin(ctx, &txn)
		}
		switch {
		case p.isDecided():
		case p.isSplit():
			txn.Do, appends = append(txn.Do, p.parts...), appends+min(len(p.parts), len(p.shards)+1) // the inbox is the extra one
		default:
			txn.Do, p.appendAt = append(txn.Do, logstore.AppendBatch(p.Shard, p.Batch)), appends
			txn.Packed = cmp.Or(txn.Packed, p.packed)
			appends++
		}
	}
	return txn
}

// commit commits the transaction of the batches, if their queues have space for them.
func (a *Appender) commit(ctx context.Context, txn logstore.Txn, batches []*Produced) (logstore.Result, error) {
	if !slices.ContainsFunc(batches, (*Produced).needsAdmission) {
		return a.Store.Commit(ctx, txn)
	}
	g := a.takeWriteBatch()
	defer g.recycle()
	for _, p := range batches {
		g.SetAside(p.Batch.Len())
	}
	if batches[0].needsOwnTxn() {
		return a.commitIfRoutable(ctx, txn, batches[0], g)
	}
	return a.commitAdmitted(ctx, txn, batches, g)
}

// refuseDeleted sets Err on the batches of deleted topics if failure is an UnknownShardError. It
// reports whether it found any.
func (a *Appender) refuseDeleted(batches []*Produced, failure error) bool {
	if _, unknown := errors.AsType[*logstore.UnknownShardError](failure); !unknown {
		return false
	}
	for _, p := range pendingBatches(batches) {
		_, p.Err = a.Store.Live(p.Shard)
	}
	return slices.ContainsFunc(batches, (*Produced).isDecided)
}

// finish records a commit's result in the batches, and returns its sequence number, or 0 on error.
func finish(batches []*Produced, res *logstore.Result, err error) (seq uint64) {
	for _, p := range batches {
		if p.Stored, p.Base, p.Err = err == nil, UnknownOffset, err; p.Stored && !p.isSplit() {
			p.Base = res.Base(p.appendAt)
		}
		if p.Stored && !p.Topic.IsRouted() {
			p.Topic.CountUnforwarded(int(p.Batch.Count()))
			p.Topic.CountUntyped(p.copiedHeaders.untyped)
		}
	}
	if err != nil {
		return 0
	}
	return res.Seq
}

// isFinal reports whether retrying a failed transaction in smaller parts would be useless or
// harmful.
func isFinal(err error) bool {
	_, failed := errors.AsType[*logstore.FailedError](err)
	_, unknown := errors.AsType[*logstore.UnknownOutcomeError](err)
	_, unavailable := errors.AsType[*logstore.UnavailableError](err)
	_, full := errors.AsType[*logstore.DiskFullError](err)
	return failed || unknown || unavailable || full || errors.Is(err, logstore.ErrClosed) ||
		errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}
