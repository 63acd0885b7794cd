package publish

import (
	"sync"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// A Kafka program passes on the broker's headers of the records that it has read, and a reader
// cannot know who has produced a batch. So what a producer may not claim is taken out of its batch
// before that is stored. A refusal would stop the program at the same record after each restart.

// Producer is who has sent a batch.
type Producer struct {
	User         string
	Impersonator bool // it may send every user-id
}

// recordCheck is the function of record.Limits.Each.
type recordCheck = func(index, timestamp int64, rec record.Record) error

// claims are what the records of a batch claim without the right to it.
type claims struct {
	Producer
	otherUser bool
	bytes     int // of the records, without their framing
}

// CheckingClaims adds the search for such claims to the check of the batch's records, which may be
// nil. It refuses nothing: Append stores the batch without them.
func (p *Produced) CheckingClaims(from Producer, check recordCheck) recordCheck {
	c := &p.claims
	*c = claims{Producer: from}
	return func(index, timestamp int64, rec record.Record) error {
		if c.bytes += rec.CopyLen(); rec.HeaderCount() > 0 {
			c.otherUser = c.otherUser || !c.Impersonator && message.Impersonates(rec, c.User)
		}
		if check == nil {
			return nil
		}
		return check(index, timestamp, rec)
	}
}

// isRewritten reports whether another batch is stored in place of the producer's.
func (p *Produced) isRewritten() bool { return p.claims.otherUser }

// rewritingBytes returns the memory that the records take when they are decompressed, rewritten and
// compressed again.
func (p *Produced) rewritingBytes() int64 {
	const framing = 32
	return 3 * (int64(p.claims.bytes) + framing*int64(p.Batch.Count()))
}

// rewriter holds the memory of a rewritten batch.
type rewriter struct {
	scratch record.Scratch
	records *record.Builder
	headers []record.RecordHeader
	values  []byte // of changed headers
}

var rewriters = sync.Pool{New: func() any { return &rewriter{records: record.NewBuilder()} }}

func (w *rewriter) giveBack() {
	clear(w.headers[:cap(w.headers)]) // they point into the request
	if w.scratch.Size()+w.records.Cap() <= routedKept {
		rewriters.Put(w)
	}
}

// rewrite returns a batch without its claims, valid until giveBack. It has the same offsets,
// timestamps, producer and sequence. The error of one that is too large matches record.ErrTooLarge.
func (w *rewriter) rewrite(b record.Batch, c *claims) (record.Batch, error) {
	w.records.Reset()
	beginPart(w.records, b)
	w.records.SetProducer(b.ProducerID(), b.ProducerEpoch(), b.BaseSequence())
	it := b.Iter(&w.scratch)
	for it.Next() {
		rec := it.Record()
		w.headers = rec.AppendHeaders(w.headers[:0])
		w.values = message.DropOtherUsers(w.headers, c.User, w.values)
		w.records.Append(it.Timestamp(), rec.Key, rec.Value, w.headers)
		w.records.SetRecordAttributes(rec.Attributes)
	}
	if it.Err() != nil {
		return record.Batch{}, it.Err()
	}
	return w.records.Build()
}
