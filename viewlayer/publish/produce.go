package publish

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/internal/direct"
	"github.com/polylog-broker/polylog/internal/vhostquota"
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
	Worked   time.Duration // that Append has spent on copying and routing the records

	rules       recordRules
	claims      claims
	schemaCheck topic.SchemaCheck // nil unless the topic has a schema
	misfitsFrom int64             // the records before this index have been counted if they do not fit
	delayed     bool              // a record has asked for a delay
	misplaced   bool              // a record belongs in another partition by its priority
	parts       []logstore.Op     // store the batch, if it is split
	shards      []logstore.Shard  // of the topic, to which parts append
	packed      *logstore.Packed  // of the write, if the batch may go direct
	counted     bool              // an earlier attempt has routed the records
	reported    bool              // an earlier attempt has counted the misfits among its routed messages
	conflicted  bool              // an earlier attempt had a conflict; see requireOnce
	caughtUp    *bool             // shared by the batches of one Append; see CatchUpOnce
	appendAt    int               // its place among the appends of the transaction
	atCommit    bool              // the batch is stored, and its transaction commits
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
	// Reserve waits until so many bytes of memory may be used for copying records.
	Reserve func(bytes int64) (release func())
}

const (
	// appendBytes bounds the batches of one transaction, so that one request does not hold up all
	// other writers. A larger batch is alone in its transaction.
	appendBytes = 8 << 20
	// copiedBytes bounds the decompressed records that are copied for one transaction, so that they
	// and one copy of them make a portion.
	copiedBytes = portionBytes / 2
)

// Append is AppendFrom for batches without a producer.
func (a *Appender) Append(ctx context.Context, batches []*Produced) (seq uint64) {
	return a.AppendFrom(ctx, nil, batches)
}

// AppendFrom stores a connection's batches in as few transactions as it can, without waiting for
// the disk. Each batch is stored or refused as a whole, and those of a partition keep their order.
// AppendFrom returns the number of the last transaction, or 0 if it has stored nothing.
func (a *Appender) AppendFrom(ctx context.Context, from *direct.Producer, batches []*Produced) (seq uint64) {
	caughtUp := false
	for _, p := range batches {
		p.sealMarks()
		p.caughtUp, p.Err = &caughtUp, cmp.Or(p.Topic.CheckWritable(), p.checkWayBack(), p.checkTransactional())
	}
	batches = withinQuota(stillOpen(batches))
	a.pack(ctx, from, batches)
	for len(batches) > 0 {
		some := batches[:together(batches)]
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

// withinQuota returns a connection's batches, or refuses them all at its vhost's storage quota. One
// decision for all of them keeps a later batch from overtaking a refused one.
func withinQuota(batches []*Produced) []*Produced {
	if len(batches) == 0 || batches[0].Topic.Catalog() == nil {
		return batches
	}
	t, bytes := batches[0].Topic, 0
	for _, p := range batches {
		bytes += p.Batch.Len()
	}
	if err := t.Catalog().Quotas().Of(t.Namespace).Admit(vhostquota.Bytes, bytes); err != nil {
		finish(batches, nil, err)
		return nil
	}
	return batches
}

func (p *Produced) isSplit() bool { return p.delayed || p.misplaced }

// isCopied reports whether storing the batch takes copies of its records.
func (p *Produced) isCopied() bool { return p.isSplit() || p.isRewritten() || p.Topic.IsRouted() }

// needsAdmission reports whether a queue with a length limit may get the batch's records.
func (p *Produced) needsAdmission() bool {
	return p.Topic.IsRouted() || p.Topic.Overflow != topic.Unlimited
}

// isAlone reports whether the batch needs a transaction of its own, because it replaces a key of
// its Kafka transaction that the next batch must read.
func (p *Produced) isAlone() bool {
	return p.Batch.Transactional() && (p.Topic.IsRouted() || p.isSplit())
}

// isDecided reports whether the batch is repeated or refused.
func (p *Produced) isDecided() bool { return p.Err != nil || p.Repeated }

// stillOpen returns the batches that are not decided. It does not change its argument.
func stillOpen(batches []*Produced) []*Produced {
	if !slices.ContainsFunc(batches, (*Produced).isDecided) {
		return batches
	}
	return slices.DeleteFunc(slices.Clone(batches), (*Produced).isDecided)
}

// together returns how many of the first batches can share a transaction: at least one.
func together(batches []*Produced) int {
	if len(batches) == 1 || batches[0].isAlone() {
		return 1
	}
	size, copied, sequenced := 0, int64(0), map[logstore.Shard]*Produced{}
	for i, p := range batches {
		size += p.Batch.Len()
		if p.isCopied() {
			copied += p.plainBytes()
		}
		if i > 0 && (p.isAlone() || size > appendBytes || copied > copiedBytes) {
			return i
		}
		if p.Sequence == nil {
			continue
		}
		// Any other batch may repeat one of this transaction, so its answer depends on the outcome.
		if last := sequenced[p.Shard]; last != nil && !continues(p.Batch, last.Batch) {
			return i
		}
		sequenced[p.Shard] = p
	}
	return len(batches)
}

// continues reports whether b is the batch that a producer sends after last.
func continues(b, last record.Batch) bool {
	return b.ProducerID() == last.ProducerID() && b.ProducerEpoch() == last.ProducerEpoch() &&
		b.BaseSequence() == last.BaseSequence()+last.LastOffsetDelta()+1
}

// routedOverhead is about how much larger than its record a routed message is.
const routedOverhead = 128

func overheadOfRouting(b record.Batch) int64 {
	return min(routedOverhead*int64(b.Count()), GatheringMax)
}

// copyBytes returns the memory that a batch's records and their copies take.
func copyBytes(b record.Batch) int64 {
	if b.Codec() == record.None {
		return 4 * int64(b.Len())
	}
	return 4 * SplitMax
}

// plainBytes returns about the size of the decompressed batch.
func (p *Produced) plainBytes() int64 {
	switch {
	case p.Batch.Codec() == record.None:
		return int64(p.Batch.Len())
	case p.claims.bytes > 0:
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

// appendCopied is appendTogether for batches of which some are rewritten, split or routed. The
// sequence of a split batch stays with the named partition, so a repeated batch is still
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
	for _, p := range stillOpen(batches) {
		began := a.Now()
		if p.isRewritten() {
			w, sent := rewriters.Get().(*rewriter), p.Batch
			defer func() { p.Batch = sent; w.giveBack() }()
			if rewritten, err := w.rewrite(sent, &p.claims); err != nil {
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

// errSomeRefused means that nothing was committed, because some batches have got their errors.
var errSomeRefused = errors.New("some batches of the transaction are refused")

// appendTogether appends in one transaction. If some batches are refused, it tries again without
// them. If it cannot tell which batch has made the transaction fail, it tries each half.
func (a *Appender) appendTogether(ctx context.Context, batches []*Produced) (seq uint64) {
	for conflicts := 0; ; {
		txn := beginAll(ctx, stillOpen(batches))
		if batches = stillOpen(batches); len(batches) == 0 {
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
			return finish(stillOpen(batches), &res, err)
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
			txn.Do, appends = append(txn.Do, p.parts...), appends+len(p.parts)
		default:
			txn.Do, p.appendAt = append(txn.Do, logstore.AppendBatch(p.Shard, p.Batch)), appends
			txn.Packed = cmp.Or(txn.Packed, p.packed)
			appends++
		}
	}
	return txn
}

// commit commits the transaction of the batches, if their queues have room for them.
func (a *Appender) commit(ctx context.Context, txn logstore.Txn, batches []*Produced) (logstore.Result, error) {
	if !slices.ContainsFunc(batches, (*Produced).needsAdmission) {
		return a.Store.Commit(ctx, txn)
	}
	g := a.takeGathering()
	defer g.giveBack()
	for _, p := range batches {
		g.SetAside(p.Batch.Len())
	}
	if batches[0].isAlone() {
		return a.commitPromising(ctx, txn, batches[0], g)
	}
	return a.commitAdmitted(ctx, txn, batches, g)
}

// refuseDeleted refuses the batches of deleted topics if a commit has failed for one, and reports
// whether there were any.
func (a *Appender) refuseDeleted(batches []*Produced, failure error) bool {
	if _, unknown := errors.AsType[*logstore.UnknownShardError](failure); !unknown {
		return false
	}
	for _, p := range stillOpen(batches) {
		_, p.Err = a.Store.Live(p.Shard)
	}
	return slices.ContainsFunc(batches, (*Produced).isDecided)
}

// finish gives the batches the outcome of their transaction, and returns its number or 0.
func finish(batches []*Produced, res *logstore.Result, err error) (seq uint64) {
	for _, p := range batches {
		if p.Stored, p.Base, p.Err = err == nil, UnknownOffset, err; p.Stored && !p.isSplit() {
			p.Base = res.Base(p.appendAt)
		}
		if p.Stored && !p.Topic.IsRouted() {
			p.Topic.CountUnforwarded(int(p.Batch.Count()))
		}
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
	_, full := errors.AsType[*logstore.DiskFullError](err)
	return failed || unknown || unavailable || full || errors.Is(err, logstore.ErrClosed) ||
		errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}
