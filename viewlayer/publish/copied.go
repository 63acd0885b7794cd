package publish

import (
	"sync"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// A Kafka application that republishes records also copies the broker's headers, and consumers
// cannot tell who produced a batch. Before storing a batch, the broker therefore strips user IDs
// that the producer may not use, and marks the envelope headers as copies. Rejecting the batch
// instead would block the application at the same record after every restart.

// Producer identifies the user who sent a batch.
type Producer struct {
	User         string
	Impersonator bool // may send any user-id
}

type recordCheck = func(index, timestamp int64, rec record.Record) error

// copiedHeaders records which copied broker headers were found while validating a batch.
type copiedHeaders struct {
	screen    message.Screen
	otherUser bool
	marked    bool // an envelope header was marked in place as a copy
	bytes     int  // size of the records, without their framing
	untyped   int  // records that a queue's consumers get without a content type
}

// CheckingClaims wraps check, which may be nil, to also detect copied broker headers and other
// users' IDs. These cause no error, because Append removes or marks them. The returned function
// modifies the batch in place, and Append then corrects the checksum.
func (p *Produced) CheckingClaims(from Producer, check recordCheck) recordCheck {
	c := &p.copiedHeaders
	*c = copiedHeaders{screen: message.Screen{
		User: from.User, Impersonator: from.Impersonator,
		MarksAll: p.Topic.DedupWindow > 0, // deduplication must distinguish a Kafka copy from its original
	}}
	t := p.Topic // the router counts the records of a routed topic
	needsType := t.HasBacklog() && !t.IsRouted() && t.ContentType() == "" && t.HeaderProfile() == 0
	return func(index, timestamp int64, rec record.Record) error {
		c.bytes += rec.CopyLen()
		if needsType && rec.Value != nil && !hasContentType(&rec) {
			c.untyped++
		}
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

func hasContentType(rec *record.Record) bool {
	for it := rec.Headers(); it.Next(); {
		if string(it.Header().Key) == "content-type" {
			return true
		}
	}
	return false
}

// isRewritten reports whether the batch must be rebuilt before it is stored. That is needed to
// strip a user ID, or to mark headers in a compressed batch, which cannot be changed in place.
func (p *Produced) isRewritten() bool {
	return p.copiedHeaders.otherUser || p.copiedHeaders.marked && p.Batch.Codec() != record.None
}

// updateChecksum recomputes the checksum of a batch whose headers were marked in place.
func (p *Produced) updateChecksum() {
	if p.copiedHeaders.marked && !p.isRewritten() {
		record.SetMaxTimestamp(p.Batch.Bytes(), p.Batch.MaxTimestamp())
	}
}

// checkedBytes returns the size of the decompressed records that the check has seen.
func (p *Produced) checkedBytes() int64 {
	const framing = 32
	return int64(p.copiedHeaders.bytes) + framing*int64(p.Batch.Count())
}

type rewriter struct {
	scratch record.Scratch
	records *record.Builder
	headers []record.RecordHeader
	values  []byte // values of the changed headers
}

var rewriters = sync.Pool{New: func() any { return &rewriter{records: record.NewBuilder()} }}

func (w *rewriter) recycle() {
	clear(w.headers[:cap(w.headers)]) // they point into the request
	if w.scratch.Size()+w.records.Cap() <= pooledBytesMax {
		rewriters.Put(w)
	}
}

// rewrite returns a copy of b with other users' IDs stripped and envelopes marked. The copy is
// valid until recycle, and has the same offsets, timestamps, producer and sequence. If it is too
// large, the error matches record.ErrTooLarge.
func (w *rewriter) rewrite(b record.Batch, c *copiedHeaders) (record.Batch, error) {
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
