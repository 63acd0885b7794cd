package producer

import (
	"cmp"
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

// Options configure Producers.
type Options struct {
	Store *logstore.Store
	Now   func() time.Time // required
	// Expiry is how long a producer that appends nothing to a shard is remembered there; default 24 h,
	// as Kafka's producer.id.expiration.ms.
	Expiry time.Duration
	// OffsetsKept bounds the recent batches whose offsets are in memory, so that a duplicate is
	// answered without reading; default 16,384, of about 100 bytes each.
	OffsetsKept int
}

// Producers holds the state of idempotent producers (KIP-98). For each shard and producer, a key
// stores the epoch and the sequence numbers of the last batches. That key changes in the
// transaction that appends the batch, so after any crash a batch is stored if and only if its
// sequence number is.
//
// All methods may be called from any goroutine.
type Producers struct {
	opts Options
	// restored is a time in Unix ms, or 0. Only states from before the last restore are older.
	restored int64

	idMu    sync.Mutex // guards next and blocked; held while ids are reserved on the disk
	next    int64      // the next ID to issue
	blocked int64      // ids below this one are reserved in the store

	mu     sync.Mutex // guards recent
	recent offsetCache

	swept string // the last key that Sweep has examined
}

// New returns Producers that keep their state in the store.
func New(opts Options) (*Producers, error) {
	if opts.Store == nil || opts.Now == nil {
		return nil, &logstore.InvalidError{What: "producer.New: Store and Now must be set"}
	}
	opts.Expiry, opts.OffsetsKept = cmp.Or(opts.Expiry, 24*time.Hour), cmp.Or(opts.OffsetsKept, 16<<10)
	p := &Producers{opts: opts, recent: newOffsetCache(opts.OffsetsKept)}
	ids, _, err := p.readIDs()
	if err != nil {
		return nil, err
	}
	if p.restored, err = readRestored(opts.Store); err != nil {
		return nil, err
	}
	p.next, p.blocked = ids.next, ids.next
	return p, nil
}

// Decision is the result of checking a batch. If Duplicate is nil, the batch must be appended in a
// transaction that also has the conditions and the operations.
type Decision struct {
	Conditions []logstore.Condition
	Ops        []logstore.Op
	Duplicate  *Duplicate
	Unknown    bool // the shard does not know the producer's previous batch, so a gap is accepted

	state []byte // the state that Ops store
}

// Duplicate is a batch that is stored already.
type Duplicate struct {
	Shard       logstore.Shard
	ProducerID  int64
	Epoch       int16
	First, Last int32
	hint        int64 // a lower bound for its offset
}

// Batch describes a batch that is to be appended.
type Batch struct {
	Shard      logstore.Shard
	Next       int64 // the shard's next offset as far as it is known; may be too low
	ProducerID int64
	Epoch      int16
	First      int32 // sequence of the first record
	Count      int32 // number of records: the batch's last offset delta + 1
}

// Begin checks a batch's sequence. The caller appends the batch in a transaction with the
// decision's conditions and operations, once for each batch. It calls Begin again after a conflict,
// and Appended once the batch is ordered.
//
// A producer that the shard does not know may start at any sequence, as in Kafka: its state may
// have expired, or its topic may have been recreated.
//
// The error is *OutOfOrderSequenceError, *InvalidEpochError or *CorruptValueError.
func (p *Producers) Begin(in Batch) (Decision, error) { return p.BeginAfter(Decision{}, in) }

// BeginAfter is Begin for a transaction that already has the decision on the producer's preceding
// batch in the shard. That decision's conditions cover this batch too.
func (p *Producers) BeginAfter(preceding Decision, in Batch) (Decision, error) {
	sh, producerID, epoch, first := in.Shard, in.ProducerID, in.Epoch, in.First
	if producerID < 0 || epoch < 0 || first < 0 || in.Count < 1 {
		return Decision{}, &OutOfOrderSequenceError{producerID, epoch, first, 0}
	}
	key := producerKey(sh, producerID)
	var conditions []logstore.Condition
	raw := preceding.state
	if raw == nil {
		raw, _ = p.opts.Store.Get(key)
		conditions = []logstore.Condition{logstore.KeyUnchanged(key, raw)}
	}
	accept := func(s *producerState, unknown bool) (Decision, error) {
		s.at = max(p.opts.Now().UnixMilli(), p.restored)
		state := s.encode()
		return Decision{Unknown: unknown, Conditions: conditions, Ops: []logstore.Op{logstore.Put(key, state)}, state: state}, nil
	}
	b := batchRange{first, advance(first, in.Count-1), in.Next}
	if raw == nil {
		return accept(&producerState{epoch: epoch, batches: []batchRange{b}}, true)
	}
	s, err := decodeProducer(key, raw)
	if err != nil {
		return Decision{}, err
	}
	if d := s.duplicate(epoch, b); d != nil {
		return Decision{Duplicate: &Duplicate{sh, producerID, epoch, d.first, d.last, d.hint}}, nil
	}
	if s.at < p.restored && s.skipsAhead(epoch, b) {
		return accept(&producerState{epoch: epoch, batches: []batchRange{b}}, true)
	}
	if err := s.add(producerID, epoch, b); err != nil {
		return Decision{}, err
	}
	return accept(&s, false)
}

// Appended records the offset that a batch was given, so that a duplicate of it needs no search in
// the log.
func (p *Producers) Appended(sh logstore.Shard, producerID int64, epoch int16, first int32, offset int64) {
	p.mu.Lock()
	p.recent.put(offsetKey{sh, producerID, epoch, first}, offset)
	p.mu.Unlock()
}

// lookAhead is how much is read of the shard at a time to find a batch.
const lookAhead = 1 << 20

// Locate returns the offset of a duplicate's original. It returns -1 if the original is deleted or
// offloaded, because producers never wait for the bucket. It may wait for the disk, so that the
// original is durable when it returns.
func (p *Producers) Locate(ctx context.Context, d *Duplicate) (int64, error) {
	if err := p.opts.Store.AwaitDurable(ctx); err != nil {
		return -1, err
	}
	p.mu.Lock()
	offset, ok := p.recent.get(offsetKey{d.Shard, d.ProducerID, d.Epoch, d.First})
	p.mu.Unlock()
	if ok {
		return offset, nil
	}
	first, next, err := p.opts.Store.Bounds(d.Shard)
	if err != nil {
		return -1, err
	}
	buf := logstore.Buffer{HeadersOnly: true}
	for at := max(first, d.hint, p.opts.Store.Floor(d.Shard)); at < next; {
		if err := ctx.Err(); err != nil {
			return -1, err
		}
		chunk, err := p.opts.Store.Read(d.Shard, at, lookAhead, &buf)
		var moved *logstore.OffsetRangeError
		if errors.As(err, &moved) && moved.First > at { // trimmed meanwhile
			at = moved.First
			continue
		}
		if err != nil {
			return -1, err
		}
		for _, b := range chunk.Batches {
			if b.ProducerID() == d.ProducerID && b.ProducerEpoch() == d.Epoch {
				if b.BaseSequence() == d.First {
					return b.BaseOffset(), nil
				}
				if SequenceAfter(b.BaseSequence(), d.Last) {
					return -1, nil // a later batch exists, so the original was deleted
				}
			}
		}
		if chunk.Next <= at {
			break
		}
		at = chunk.Next
	}
	return -1, nil
}

// advance returns the sequence number n after s. It wraps from 2^31-1 to 0.
func advance(s, n int32) int32 { return int32((uint32(s) + uint32(n)) & math.MaxInt32) }

// SequenceAfter reports whether sequence a comes after b. Sequences wrap around at 2^31.
func SequenceAfter(a, b int32) bool {
	d := (uint32(a) - uint32(b)) & math.MaxInt32
	return d != 0 && d < 1<<30
}
