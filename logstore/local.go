package logstore

import (
	"runtime"
	"time"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
	"github.com/polylog-broker/polylog/logstore/segment"
	"github.com/polylog-broker/polylog/logstore/timing"
)

// groupBytes is how much is gathered into one write. More would only delay the answers: a write of
// this size costs the disk as much as a hundred syncs.
const groupBytes = 4 << 20

// orderStride is how many transactions are applied in one go while readers wait: about 50 µs.
const orderStride = 128

// orderStrideOps ends a stride of large transactions, after about 1 ms.
const orderStrideOps = 2048

// keptGroups is how many groups there are: one gathers, one is written, and the others wait for the
// disk.
const keptGroups = 5

// maxYields is how often the ordering goroutine lets others run before it hands over a group while
// requests keep coming: those who were just answered come back with their next, and a sync that
// waits for them serves many instead of a few. With nobody else to run, a yield costs nothing.
const maxYields = 16

// gatherMax is how long a group gathers while requests keep coming and the writer has nothing to
// do. Small transactions would otherwise hold up every confirm until they have filled groupBytes.
const gatherMax = 5 * time.Millisecond

// group is what one write puts into the log, and who waits for it.
type group struct {
	seg     *openSegment
	pos     uint32 // position in the file of buf[0]
	buf     []byte
	lastSeq uint64
	waiters []*request // answered when the group is as durable as the sync policy says
	grown   []Shard    // shards with new batches, with repetitions
	records int        // that clients have sent; a durable transaction counts at least once
	sync    bool       // somebody waits for it to be on the disk
	prompt  bool       // it has a transaction that is not Lazy
	// transient has the transient shards that have grown, which grown leaves out.
	transient []Shard
	force     bool // whatever the policy
	last      bool // of its segment: seal it

	began timing.Instant // when the ordering of its first request began
}

func (g *group) isEmpty() bool { return len(g.buf) == 0 && len(g.waiters) == 0 && !g.last }

// end is where the group ends in the log.
func (g *group) end() position { return at(g.seg.id, g.pos+uint32(len(g.buf))) }

// reset makes an empty group of a used one, and lets go of what an unusual entry needed.
func (g *group) reset() {
	clear(g.waiters)
	*g = group{buf: g.buf[:0], waiters: g.waiters[:0], grown: g.grown[:0], transient: g.transient[:0]}
	if cap(g.buf) > 2*groupBytes {
		g.buf = nil
	}
}

// orderer is the ordering goroutine: it takes requests from the intake, judges and applies them one
// after another, and gathers their entries into a group while the group before is being written. A
// request that does not hold changes nothing and leaves no entry.
type orderer struct {
	s       *Store
	g       *group
	pending []*request // taken from the intake, not yet ordered
	spare   []*request
	done    []*request // answered when the lock is released
	out     machine.Outcome
	next    *openSegment // prepared, waiting to be the active segment
	asked   bool         // a segment is being prepared
	full    error        // why the last preparation failed; nil: it did not
	retry   time.Time    // when to ask again then
	// emergency: the disk is full and the reserve in use; only what makes room is taken.
	emergency bool
	// freeWhenFull is how many bytes were free when the disk was found full.
	freeWhenFull int64
	// retryReserve is when to try again to end the emergency.
	retryReserve time.Time
	// sharing: a transaction with a shared batch has come, so new segments get format version 2.
	// Until then the log stays readable for a program that knows version 1 only.
	sharing bool
	// staging says that Stage was called, so that new segments get format version 3.
	staging bool
	// stubbing says that a stub has come, so that new segments get format version 4.
	stubbing bool
	// skipped says that a transaction of an outside order was not written, because the store closes.
	// No later one may be written: the next start follows on from the last entry.
	skipped bool

	pace      pacer
	paceTimer *time.Timer
}

// fullRetry is how often a full disk is asked for room.
const fullRetry = 100 * time.Millisecond

// why ordering stopped before the end of the requests.
type stop uint8

const (
	stopNot   stop = iota
	stopYield      // let readers in
	stopFlush      // the group is full
	stopRoll       // the segment is
)

func (o *orderer) run() {
	defer o.s.logTasks.Done()
	defer close(o.s.groups)
	o.g = <-o.s.spare
	fresh, yields := false, 0 // requests came since the last yield; yields for this group
	for {
		if wanted := &o.s.room.sealWanted; wanted.Load() && wanted.Swap(false) || o.isIndexFull() {
			o.endSegment()
		}
		if o.handOverIfLate() {
			yields = 0
		}
		if len(o.pending) == 0 {
			clear(o.spare)
			taken := o.s.intake.take(o.spare[:0])
			o.spare, o.pending = taken, taken
		}
		if len(o.pending) > 0 {
			o.advance()
			fresh = true
			continue
		}
		if !o.g.isEmpty() {
			if o.isPaced() {
				fresh = false
				if !o.awaitPace() {
					continue
				}
			}
			if fresh && yields < maxYields {
				fresh = false
				yields++
				runtime.Gosched()
				continue
			}
			var ahead chan *group
			if len(o.g.buf) >= o.s.opts.aheadBytes {
				ahead = o.s.ahead
			}
			records, syncs := o.g.records, o.g.sync
			select {
			case o.s.groups <- o.g:
			case ahead <- o.g:
			case <-o.s.intake.kick:
				continue
			}
			o.nextGroup(records, syncs)
			yields = 0
			continue
		}
		if o.s.intake.isOver() {
			o.endSegment()
			close(o.s.prepare)
			return
		}
		o.rest()
	}
}

// handOverIfLate gives a group that has gathered for gatherMax to the writing goroutine, if that is
// idle. It reports whether it did.
func (o *orderer) handOverIfLate() bool {
	if o.g.isEmpty() || o.g.began.Elapsed() < gatherMax {
		return false
	}
	records, syncs := o.g.records, o.g.sync
	select {
	case o.s.groups <- o.g:
		o.nextGroup(records, syncs)
		return true
	default:
		return false
	}
}

// nextGroup tells the pacer of the group that was handed over, and takes an empty one.
func (o *orderer) nextGroup(records int, syncs bool) {
	if syncs && o.s.policy() == SyncAlways {
		o.pace.note(time.Now(), records)
	}
	o.g = <-o.s.spare
}

// rest waits for requests. A full disk is looked at meanwhile, because no publisher may come to
// find out that there is room again.
func (o *orderer) rest() {
	if o.full == nil {
		<-o.s.intake.kick
		return
	}
	select {
	case <-o.s.intake.kick:
	case <-time.After(fullRetry):
		o.lookForRoom()
	}
}

// advance orders some of the pending requests and does what they then need.
func (o *orderer) advance() {
	began := timing.Now()
	if o.g.isEmpty() {
		o.g.began = began
	}
	n, why := o.orderSome()
	o.answerDone()
	o.s.stats.times.ordering.AddSince(began)
	o.pending = o.pending[n:]
	switch why {
	case stopFlush:
		o.flush()
	case stopRoll:
		o.rollFor(o.pending[0])
	default:
		if len(o.g.buf) >= groupBytes {
			o.flush()
		}
	}
}

// answerDone answers those who need not wait for the disk.
func (o *orderer) answerDone() {
	finishAll(o.done)
	clear(o.done)
	o.done = o.done[:0]
}

// flush hands the group to the writing goroutine, whatever is on its way to the disk.
func (o *orderer) flush() {
	o.s.ahead <- o.g
	o.g = <-o.s.spare
}

// orderSome orders pending requests until one does not fit, and returns how many are done with.
func (o *orderer) orderSome() (n int, why stop) {
	s := o.s
	s.mu.Lock()
	defer s.mu.Unlock()
	for ops := 0; n < len(o.pending); n++ {
		if n == orderStride || ops >= orderStrideOps {
			return n, stopYield
		}
		ops += len(o.pending[n].txn.Do)
		if why = o.orderOne(o.pending[n], false); why != stopNot {
			return n, why
		}
	}
	return n, stopNot
}

// orderOne judges and applies one request, unless its entry does not fit. squeeze uses the last
// part of the segment too, which is kept for transactions that make room.
func (o *orderer) orderOne(r *request, squeeze bool) stop {
	s := o.s
	if f := s.failure.Load(); f != nil {
		o.refuse(r, f)
		return stopNot
	}
	if o.skipped && r.delivered != nil {
		o.refuse(r, &UnknownOutcomeError{ErrClosed})
		return stopNot
	}
	if r.staging != nil {
		return o.stage(r)
	}
	if len(r.txn.Do) > 0 {
		if full := s.stuck.Load(); full != nil && r.delivered == nil {
			o.refuse(r, full)
			return stopNot
		}
		if why := o.fits(r, squeeze); why != stopNot {
			return why
		}
	}
	if !r.taken.CompareAndSwap(requestWaiting, requestTaken) {
		return stopNot // its committer has left
	}
	if r.delivered != nil {
		r.delivered()
	}
	if err := s.st.Check(r.txn.If, r.txn.Do); err != nil {
		o.refuse(r, err)
		return stopNot
	}
	if len(r.txn.Do) > 0 {
		o.enter(r)
	}
	r.res.Seq = s.st.Seq
	switch {
	case r.forceSync:
		o.g.force = true
		o.g.waiters = append(o.g.waiters, r)
	case r.txn.Wait == Durable:
		o.g.sync = true
		o.g.waiters = append(o.g.waiters, r)
	default:
		o.done = append(o.done, r)
	}
	return stopNot
}

func (o *orderer) refuse(r *request, err error) {
	if r.taken.Load() != requestTaken {
		if !r.taken.CompareAndSwap(requestWaiting, requestTaken) {
			return
		}
		if r.delivered != nil {
			r.delivered()
		}
	}
	r.err = err
	o.done = append(o.done, r)
}

// keptOut reports whether the request would use the reserve of a full disk and makes no room. What
// an outside order holds cannot be kept out.
func (o *orderer) keptOut(r *request) bool {
	return o.emergency && r.delivered == nil && !r.isFreeing()
}

// fits reports whether the entry has room in the group and in the segment.
func (o *orderer) fits(r *request, squeeze bool) stop {
	seg := o.s.segs.active
	if seg == nil || o.keptOut(r) {
		return stopRoll
	}
	if !seg.shares && r.txn.shares() {
		o.sharing = true
		if seg.firstSeq != 0 {
			return stopRoll // the header is written, with version 1
		}
	}
	if !seg.stubs && r.txn.hasStubs() {
		o.stubbing = true
		if seg.firstSeq != 0 {
			return stopRoll // the header is written, with an earlier version
		}
	}
	if o.staging && !seg.staged && seg.firstSeq != 0 && o.full == nil {
		return stopRoll // the header is written, with an earlier version
	}
	size := r.mostBytes() - r.txn.pointTo(seg)
	room := seg.room(r.mostBatches())
	if !squeeze {
		room -= seg.capacity / 32
	}
	if room < int64(size) {
		return stopRoll
	}
	if len(o.g.buf) > 0 && len(o.g.buf)+size > groupBytes {
		return stopFlush
	}
	return stopNot
}

// enter applies a transaction that was found good and writes its entry into the group.
func (o *orderer) enter(r *request) {
	s, g, seg, t := o.s, o.g, o.s.segs.active, &r.txn
	seq := s.st.Seq + 1
	if r.seq != 0 {
		seq = r.seq
	}
	o.out.Reset()
	s.st.Apply(t.Do, &o.out)
	t.Do = s.st.Deal(t.Do, t.Deal, t.dealAt, &o.out)
	s.st.Seq = seq
	s.freed.add(&o.out)
	s.tell(seq, t, &o.out)

	if len(g.buf) == 0 {
		g.seg, g.pos = seg, seg.pos
		if seg.firstSeq == 0 {
			g.pos, seg.shares, seg.staged, seg.stubs = 0, o.sharing || o.staging || o.stubbing, o.staging, o.stubbing
			g.buf = seg.header().AppendTo(g.buf)
		}
	}
	if seg.firstSeq == 0 {
		seg.firstSeq = seq
	}
	start := len(g.buf)
	g.buf = append(g.buf, make([]byte, segment.EntryHeaderSize)...)
	g.buf = encodeMeta(g.buf, t, &o.out)
	meta := len(g.buf) - start - segment.EntryHeaderSize
	appends, records, pos := 0, 0, uint32(0)
	for i := range t.Do {
		op := t.change(i)
		if op.Kind != machine.OpAppend {
			if isTouch(op) {
				g.grown = append(g.grown, op.Shard)
			} else if op.Kind == machine.OpDropShard {
				delete(s.lazy.transient, op.Shard)
			}
			continue
		}
		base := o.out.Bases[appends]
		appends++
		records += int(op.Batch.Count())
		if t.pointsAt(i) {
			pos = t.stagedPos(i)
		} else if !t.sharesAt(i) {
			pos = seg.pos + uint32(len(g.buf)-start)
			g.buf = appendStored(g.buf, op.Batch, base, t.sharesAt(i+1))
		}
		tail := &s.st.Shards.Own(op.Shard).Local
		tail.Advance(uint32(seg.id))
		seg.index.AppendEnding(&tail.Chain, locOf(op.Shard, base, op.Batch, pos), seg.pos+uint32(len(g.buf)-start))
		if s.lazy.transient[op.Shard] {
			g.transient = append(g.transient, op.Shard)
		} else {
			g.grown = append(g.grown, op.Shard)
		}
	}
	unsynced := segment.Unsynced(seq, s.durableSeq.Load())
	if unsynced > segment.UnsyncedUnknown/2 {
		g.force = true // so that the entries after this group can tell the distance
	}
	segment.FinishEntry(g.buf[start:], seg.salt, seq, unsynced, segment.KindTxn, meta)
	seg.pos += uint32(len(g.buf) - start)
	seg.lastSeq, g.lastSeq = seq, seq
	wait := s.durabilityOf(t)
	if wait != Lazy {
		g.prompt = true
		g.sync = g.sync || appends > 0 // nobody may read them before
	}
	switch {
	case wait == Durable:
		g.records += max(records, 1)
	case wait == Relaxed && !t.MakesRoom: // claims get fewer when syncs do, whatever the clients' rate
		g.records += records
	}
	r.res.take(&o.out)
	s.stats.ordered(appends, len(g.buf)-start)
	o.prepareNext(seg)
}

// prepareNext has the next segment file prepared when the active segment is nearly full.
func (o *orderer) prepareNext(seg *openSegment) {
	if !o.asked && o.next == nil && int64(seg.pos) > seg.capacity/16*14 {
		o.ask()
	}
}
