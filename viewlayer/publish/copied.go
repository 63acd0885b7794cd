package publish

import (
	"sync"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// A Kafka program passes on the broker's headers of the records that it has read, and a reader
// cannot know who has produced a batch. So before a batch is stored, it loses the user-ids that
// its producer may not send, and its envelopes are marked as copies. A refusal would stop the
// program at the same record after each restart.

// Producer is who has sent a batch.
type Producer struct {
	User         string
	Impersonator bool // it may send every user-id
}

// recordCheck is the function of record.Limits.Each.
type recordCheck = func(index, timestamp int64, rec record.Record) error

// claims are what the records of a batch claim without the right to it.
type claims struct {
	screen    message.Screen
	otherUser bool
	marked    bool // an envelope was marked in the memory that the check saw
	bytes     int  // of the records, without their framing
}

// CheckingClaims adds the search for such claims to the check of the batch's records, which may be
// nil. It refuses nothing: Append stores the batch without them. The check writes into the batch's
// memory, and leaves its checksum to Append.
func (p *Produced) CheckingClaims(s *logstore.Store, from Producer, check recordCheck) recordCheck {
	c := &p.claims
	*c = claims{screen: message.Screen{
		User: from.User, Impersonator: from.Impersonator, Marks: s.AllHaveRevision(revision.CopiedEnvelopes),
		MarksAll: p.Topic.DedupWindow > 0, // it must tell every Kafka record from the message whose id it has
	}}
	return func(index, timestamp int64, rec record.Record) error {
		c.bytes += rec.CopyLen()
		if rec.HeaderCount() > 0 {
			marked, otherUser := c.screen.Pass(&rec)
			c.marked, c.otherUser = c.marked || marked, c.otherUser || otherUser
		}
		if check == nil {
			return nil
		}
		return check(index, timestamp, rec)
	}
}

// isRewritten reports whether another batch is stored in place of the producer's. Marks need that
// only in a compressed batch, where the check has seen a copy of the records.
func (p *Produced) isRewritten() bool {
	return p.claims.otherUser || p.claims.marked && p.Batch.Codec() != record.None
}

// sealMarks corrects the checksum of a batch that was marked in its own memory.
func (p *Produced) sealMarks() {
	if p.claims.marked && !p.isRewritten() {
		record.SetMaxTimestamp(p.Batch.Bytes(), p.Batch.MaxTimestamp())
	}
}

// checkedBytes returns the size of the decompressed records that the check has seen.
func (p *Produced) checkedBytes() int64 {
	const framing = 32
	return int64(p.claims.bytes) + framing*int64(p.Batch.Count())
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
		_, otherUser := c.screen.Pass(&rec)
		w.headers = rec.AppendHeaders(w.headers[:0])
		if otherUser {
			w.values = message.DropOtherUsers(w.headers, c.screen.User, w.values)
		}
		w.records.Append(it.Timestamp(), rec.Key, rec.Value, w.headers)
		w.records.SetRecordAttributes(rec.Attributes)
	}
	if it.Err() != nil {
		return record.Batch{}, it.Err()
	}
	return w.records.Build()
}
