package producer

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/internal/stored"
)

// idBlock is how many producer IDs are reserved at a time. One fsync serves that many producers,
// and a crash wastes at most that many of the 2^63 IDs.
const idBlock = 1000

// producerIDs is the stored state of the ID allocator:
//
//	version  u8       1
//	next     uvarint  ids below are given out, or reserved by a process that may have ended
//	pairs    uvarint  number of pairs of uvarints that follow; written as 0, and skipped where
//	                  an earlier release wrote some
type producerIDs struct{ next int64 }

func (s *producerIDs) encode() []byte {
	return append(binary.AppendUvarint([]byte{valueVersion}, uint64(s.next)), 0)
}

// readIDs returns the stored allocator state and its encoding, which is nil if there is none.
func (p *Producers) readIDs() (s producerIDs, raw []byte, err error) {
	raw, ok := p.opts.Store.Get(idsKey)
	if !ok {
		return s, nil, nil
	}
	r := stored.Read(idsKey, raw, valueVersion)
	s.next = int64(r.Uvarint())
	for n := r.Uvarint(); n > 0 && r.OK(); n-- {
		r.Uvarint()
		r.Uvarint()
	}
	return s, raw, r.End()
}

// NewID returns a producer ID that is never returned again, even after a crash. It occasionally
// waits for the disk.
func (p *Producers) NewID(ctx context.Context) (int64, error) {
	p.idMu.Lock()
	defer p.idMu.Unlock()
	for p.next == p.blocked {
		if err := p.reserve(ctx); err != nil {
			return -1, err
		}
	}
	id := p.next
	p.next++
	return id, nil
}

// reserve takes the next block of ids. Each millisecond has its own block.
func (p *Producers) reserve(ctx context.Context) error {
	ids, raw, err := p.readIDs()
	if err != nil {
		return err
	}
	// A restored log has forgotten the ids that were issued after its copy was made, and their
	// producers may still run. A restore does not set the clock back. Ids stay below 2^53 until 2255.
	from := max(ids.next, p.opts.Now().UnixMilli()*idBlock)
	ids.next = from + idBlock
	taken, err := p.writeIDs(ctx, &ids, raw)
	if taken {
		p.next, p.blocked = from, ids.next
	}
	return err
}

// writeIDs replaces the allocator state that was read. It returns false without an error if another
// node changed it first.
func (p *Producers) writeIDs(ctx context.Context, ids *producerIDs, raw []byte) (bool, error) {
	cond := logstore.KeyUnchanged(idsKey, raw)
	_, err := p.opts.Store.Commit(ctx, logstore.Txn{If: []logstore.Condition{cond}, Do: []logstore.Op{logstore.Put(idsKey, ids.encode())}, Wait: logstore.Durable})
	if errors.Is(err, logstore.ErrConflict) {
		return false, nil
	}
	if err == nil && !p.opts.Store.IsFollowing() {
		// Sync under every policy, or the batches of two producers with one ID would be mistaken for
		// duplicates.
		err = p.opts.Store.Sync(ctx)
	}
	if err != nil {
		return false, fmt.Errorf("reserve producer ids: %w", err)
	}
	return true, nil
}

const (
	producersPerSweep = 64 << 10 // states that one step of a sweep examines
	sweepTxn          = 512      // states that one transaction removes
	sweepInterval     = 10 * time.Minute
)

// Sweep deletes the state of producers that have not appended to a shard for the time set in
// Options, and the producer state of deleted shards. It does one bounded step, and returns the
// delay until the next. One goroutine calls it. If two nodes sweep, each entry is deleted only
// once.
func (p *Producers) Sweep() (next time.Duration, err error) {
	ctx := context.Background() // a commit ends soon, or fails when the quorum is lost
	var txn logstore.Txn
	var damaged error
	flush := func() {
		if len(txn.Do) > 0 && err == nil {
			if _, e := p.opts.Store.Commit(ctx, txn); e != nil && !errors.Is(e, logstore.ErrConflict) { // a conflict means that a producer has just appended; the next sweep removes the others
				err = fmt.Errorf("expire idle producers: %w", e)
			}
		}
		txn = logstore.Txn{Wait: logstore.Relaxed}
	}
	old := p.opts.Now().Add(-p.opts.Expiry).UnixMilli()
	shard, gone, seen, more := logstore.Shard(0), false, 0, false
	p.opts.Store.Scan(producerPrefix, func(key string, v []byte) bool {
		if key <= p.swept {
			return true
		}
		if more = seen == producersPerSweep; more {
			return false
		}
		seen++
		p.swept = key
		sh, id, ok := parseProducer(key)
		s, e := decodeProducer(key, v)
		if e != nil || !ok {
			damaged = errors.Join(damaged, e) // Begin also reports this when that producer returns
			return true
		}
		if sh != shard {
			_, _, e := p.opts.Store.Bounds(sh)
			shard, gone = sh, errtype.Is[*logstore.UnknownShardError](e)
		}
		if _, open := partition.OpenSince(p.opts.Store, sh, id); gone || s.at <= old && !open {
			txn.If, txn.Do = append(txn.If, logstore.KeyIs(key, v)), append(txn.Do, logstore.Remove(key))
			if len(txn.Do) == sweepTxn {
				flush()
			}
		}
		return true
	})
	flush()
	err = errors.Join(err, damaged)
	if more {
		return time.Second, err
	}
	p.swept = ""
	return min(sweepInterval, p.opts.Expiry/4), err // expired producers count towards max-producers
}
