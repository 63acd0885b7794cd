package logstore

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/bucketretry"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/direct"
	"github.com/polylog-broker/polylog/logstore/internal/machine"
	"github.com/polylog-broker/polylog/logstore/object"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/timing"
)

const (
	// A pack collects batches from all writers until it reaches packBytes or Packing.Linger
	// (default packLinger) expires. Waiting is worthwhile, because each request costs money and
	// takes longer than packLinger.
	packLinger = 25 * time.Millisecond
	packBytes  = 8 << 20
	// Confirms wait for the upload, so it times out after packStall without progress, or packLimit
	// in total. Kafka clients time out after 30 s.
	packStall = 5 * time.Second
	packLimit = 20 * time.Second
	// A failed upload does not suspend direct writes if another upload succeeded within
	// packSuccessWindow. A saturated network starves individual connections, and falling back to
	// the log would add more traffic.
	packSuccessWindow = packStall / 2
	// packPause is the delay between a failure and the next upload.
	packPause = 5 * time.Second
	// A small upload succeeds even if the bandwidth is too low for the traffic, and the writers
	// would stall again. So a probe is padded to probeSeconds of traffic, up to a full pack, and
	// must take less than direct.SlowAnswer.
	probeSeconds = 2
	// packFailureShown is how long a failure is reported if no write tries the bucket again.
	packFailureShown = time.Minute
)

// packer collects batches into packs, and uploads each pack on a goroutine of its own. After a
// failure, or when the bucket is slow, no writer waits for it until an upload is quick again.
type packer struct {
	s             *Store
	packing       atomic.Pointer[Packing]
	fallbackBytes atomic.Int64
	uploadTimes   timing.Histogram
	quickest      atomic.Int64 // lowest replicated commit latency in ns, or 0

	mu        sync.Mutex
	node      direct.Node
	open      *pack // the pack accepting batches, or nil
	failure   error
	failedAt  time.Time
	storedAt  time.Time
	probing   bool
	refusedAt time.Time // when Packing.Blocker last blocked a write
	packs     int64
	bytes     int64
}

// pack is one object with batches. packer.mu guards it while it is open, and then its goroutine
// owns it until done is closed.
type pack struct {
	batches []*packedBatch
	size    int
	memory  *budget.Account
	isProbe bool // only tests whether the bucket has recovered; yields no remote references
	padding int  // filler bytes added to a probe
	full    chan struct{}
	done    chan struct{}

	valid Condition
	err   error
	// took is the upload's duration, and answer is the time from its last byte to the response.
	took, answer time.Duration
}

type packedBatch struct {
	shard Shard
	batch record.Batch // a copy, because the writer may stop waiting
	ref   record.Ref
}

func (k *packer) mayUpload(bytes int) bool {
	p := k.packing.Load()
	if p == nil {
		return false
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.node.MayUpload(time.Now(), p.limits(), bytes)
}

// choose decides whether a write is meant for a pack.
func (k *packer) choose(from *direct.Producer, bytes, messages int) direct.Way {
	k.mu.Lock()
	way := k.node.Choose(time.Now(), k.packing.Load().limits(), from, bytes, messages)
	hasFailed := k.failure != nil
	k.mu.Unlock()
	if way == direct.Throttling && (hasFailed || k.blocker() != nil) {
		return direct.Uploaded // writers do not block now, so any write may probe the bucket
	}
	return way
}

func (k *packer) noteCommit(bytes int, took time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.node.NoteCommit(time.Now(), k.packing.Load().limits(), bytes, took, time.Duration(k.quickest.Load()))
}

// noteAnyCommit tracks the lowest commit latency of the replicated log. Concurrent updates can
// race, which is harmless because their values are similar.
func (k *packer) noteAnyCommit(took time.Duration) {
	if least := k.quickest.Load(); least == 0 || int64(took) < least {
		k.quickest.Store(max(int64(took), 1))
	}
}

func (k *packer) noteRemoteRefs(took time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.node.NoteRemoteRefs(took)
}

// store adds the batches of some appends to a pack, and returns their remote references once it is
// uploaded.
func (k *packer) store(ctx context.Context, from *direct.Producer, appends []Op) *Packed {
	may, asProbe := k.admit()
	if !may {
		return nil
	}
	copies := make([]*packedBatch, len(appends))
	for i := range appends {
		o := machine.ChangeOf(&appends[i])
		b, _, _ := record.ParseTrusted(bytes.Clone(o.Batch.Bytes())) // already validated
		copies[i] = &packedBatch{shard: o.Shard, batch: b}
	}
	p := k.add(copies, asProbe)
	if p == nil || asProbe || !k.await(ctx, from, p) {
		return nil
	}
	packed := &Packed{remoteRefs: make(map[batchID]record.Batch, len(copies)), valid: []Condition{p.valid}}
	for i, c := range copies {
		packed.remoteRefs[idOf(machine.ChangeOf(&appends[i]).Batch)] = c.batch.RemoteRef(c.ref)
	}
	return packed
}

// admit decides whether a writer's batches are uploaded.
func (k *packer) admit() (may, asProbe bool) {
	blocker := k.blocker()
	k.mu.Lock()
	defer k.mu.Unlock()
	if blocker != nil {
		k.refusedAt = time.Now()
		return false, false
	}
	if k.failure == nil {
		return true, false
	}
	if k.probing || time.Since(k.failedAt) < packPause {
		return false, false
	}
	k.probing = true
	return true, true
}

func (k *packer) blocker() error {
	if p := k.packing.Load(); p != nil && p.Blocker != nil {
		return p.Blocker()
	}
	return nil
}

// add returns the pack that has taken the batches, or nil if the store is closed.
func (k *packer) add(batches []*packedBatch, asProbe bool) *pack {
	k.mu.Lock()
	defer k.mu.Unlock()
	p := k.open
	if p == nil || asProbe {
		p = &pack{
			memory: k.s.opts.Memory.Account(budget.Incoming, nil), isProbe: asProbe,
			full: make(chan struct{}), done: make(chan struct{}),
		}
		if !k.s.remote.spawn(func(ctx context.Context) { k.run(ctx, p) }) {
			return nil
		}
	}
	for _, b := range batches {
		p.batches, p.size = append(p.batches, b), p.size+b.batch.Len()
	}
	if asProbe { // exclude this write from the rate; one write is not sustained traffic
		p.padding = max(min(probeSeconds*(k.node.Rate()-p.size), packBytes)-p.size, 0)
	}
	p.memory.Set(2*p.size + p.padding) // the copies, and the body of the request
	k.open = p
	if asProbe || p.size >= packBytes {
		k.open = nil
		close(p.full)
	}
	return p
}

// await waits for the upload and reports whether it succeeded. It leaves half of the context's
// remaining time for the commit.
func (k *packer) await(ctx context.Context, from *direct.Producer, p *pack) bool {
	var late, impatient <-chan time.Time
	if deadline, has := ctx.Deadline(); has {
		late = time.After(time.Until(deadline) / 2)
	}
	if from != nil && from.Patience > 0 {
		impatient = time.After(from.Patience)
	}
	select {
	case <-p.done:
		return p.err == nil
	case <-impatient:
		from.NoteLate(time.Now())
	case <-late:
	case <-ctx.Done():
	}
	return false
}

func (k *packer) run(ctx context.Context, p *pack) {
	defer close(p.done)
	select {
	case <-time.After(k.packing.Load().limits().Linger):
	case <-p.full:
	}
	k.mu.Lock()
	if k.open == p {
		k.open = nil
	}
	k.mu.Unlock()
	defer p.memory.Set(0)
	began := time.Now()
	p.err = k.upload(ctx, p)
	p.took = time.Since(began)
	if ctx.Err() == nil {
		k.uploadTimes.Add(p.took, 1)
		k.noteOutcome(p)
	}
}

func (k *packer) upload(ctx context.Context, p *pack) (err error) {
	limit := packLimit
	if p.padding > 0 { // a slower probe fails anyway, so save the bandwidth
		limit = packStall
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	transfer := bucket.UntilStalled(ctx, packStall)
	defer transfer.End()
	var name string
	if name, p.valid, err = k.packing.Load().Permit(transfer); err != nil {
		return err
	}
	name += rand.Text()
	data, blocks := p.layOut(name)
	if err := k.s.requests().Put(transfer, name, data); err != nil {
		return &BucketError{name, orSlowBucket(transfer, err)}
	}
	_, p.answer = transfer.Times()
	if !p.isProbe {
		k.s.remote.keepWritten(blocks)
	}
	return nil
}

// layOut returns the bytes and the blocks of the pack, and gives each batch its reference. A block
// has batches of one shard, so that a reader gets them with one request.
func (p *pack) layOut(name string) (data []byte, blocks []*piece) {
	slices.SortStableFunc(p.batches, func(a, b *packedBatch) int { return cmp.Compare(a.shard, b.shard) })
	data = make([]byte, 0, p.size+p.padding)
	for rest := p.batches; len(rest) > 0; {
		n, size := 1, rest[0].batch.Len()
		for ; n < len(rest) && rest[n].shard == rest[0].shard && size+rest[n].batch.Len() <= object.BlockSize; n++ {
			size += rest[n].batch.Len()
		}
		block := &piece{id: pieceID{name, len(data)}, size: int64(size + n*batchOverhead + pieceOverhead)}
		for i, b := range rest[:n] {
			b.ref = record.Ref{
				Pack: name, BlockPos: uint32(block.id.block), BlockSize: uint32(size), Index: uint32(i),
				Size: uint32(b.batch.Len()), CRC: b.batch.CRC(), Values: uint32(valueBytes(b.batch)),
			}
			data, block.batches = append(data, b.batch.Bytes()...), append(block.batches, b.batch)
		}
		blocks, rest = append(blocks, block), rest[n:]
	}
	return append(data, make([]byte, p.padding)...), blocks
}

func (k *packer) noteOutcome(p *pack) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.probing = k.probing && !p.isProbe
	if k.failure == nil && errtype.Is[*BucketError](p.err) && !bucketretry.IsFinal(p.err) && time.Since(k.storedAt) < packSuccessWindow {
		return
	}
	if p.err != nil {
		k.fail(p.err)
		return
	}
	k.packs, k.bytes, k.storedAt = k.packs+1, k.bytes+int64(p.size), time.Now()
	if k.node.NoteUpload(p.took, p.answer) || p.isProbe && p.answer >= direct.SlowAnswer {
		k.fail(fmt.Errorf("the bucket is slow: it takes %v to answer an upload", p.answer.Round(100*time.Millisecond)))
	} else if p.padding > 0 && p.took >= direct.SlowAnswer {
		k.fail(fmt.Errorf("the bucket is too slow for the traffic: uploading %d KiB took %v", (p.size+p.padding)>>10, p.took.Round(100*time.Millisecond)))
	} else if p.isProbe {
		k.failure = nil
		k.s.opts.log.Infof("direct topics are written to the bucket again")
	}
}

// fail sends all writes through the log for now. The caller holds the lock.
func (k *packer) fail(why error) {
	if k.failure == nil {
		k.s.opts.log.Warnf("direct topics are written through the log for now: %v", why)
	}
	k.failure, k.failedAt = why, time.Now()
}

func (k *packer) stats() PackStats {
	blocker := k.blocker()
	k.mu.Lock()
	defer k.mu.Unlock()
	stats := PackStats{Packs: k.packs, Bytes: k.bytes, FallbackBytes: k.fallbackBytes.Load()}
	stats.UploadTimes, stats.UploadTime = k.uploadTimes.Counts(), k.node.UploadTime()
	if time.Since(k.failedAt) < packFailureShown {
		stats.Failure = k.failure
	}
	if time.Since(k.refusedAt) < packFailureShown {
		stats.Failure = cmp.Or(blocker, stats.Failure)
	}
	return stats
}
