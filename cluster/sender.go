package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/logstore"
)

const (
	// chunkBytes is the target size of a chunk. When every replica syncs, throughput peaks at about
	// 64 to 256 KiB.
	chunkBytes = 256 << 10
	// chunkMax is the maximum payload of a chunk. Larger proposals are split into pieces.
	chunkMax = 1 << 20
	// windowBytes and windowChunks limit the chunks that are sent but not yet committed.
	windowBytes  = 4 << 20
	windowChunks = 32
	// quickMax is the largest proposal that uses the high-priority send queue.
	quickMax = 16 << 10
	// A chunk below smallBytes is not worth its own sync. At most smallWindow such chunks are in
	// flight, and later proposals are batched in the meantime. For slow disks, see rounds.go.
	smallBytes  = 32 << 10
	smallWindow = 2
	// senderBytes limits the bytes queued in each send queue. Further proposals block.
	senderBytes = 32 << 20
	// resendAfter is how long the sender waits without progress before it resends; see toResend.
	resendAfter = time.Second
	// resendPause is the minimum time between resends. Without it, every chunk that follows a lost
	// one would trigger its own resend.
	resendPause = 100 * time.Millisecond
)

// ErrGone means that this node's membership has expired, so its further writes have no effect.
var ErrGone = errors.New("the other nodes have declared this node gone")

// inflightChunk is a chunk that was sent, but has not appeared in the replicated log yet.
type inflightChunk struct {
	number uint64
	bytes  []byte
	named  int // size of the referenced body, or 0
	sent   time.Time
}

// sendQueue is a queue of unsent chunks. The last chunk may still accept proposals.
type sendQueue struct {
	chunks [][]byte
	bytes  int // total size of chunks
	count  int // proposals in the last chunk; 0 if it accepts no more
}

// sender delivers this node's proposals to the replicated log. It numbers chunks consecutively,
// sends them within a window, and resends them until they appear in the stream. Together with
// Roster.Judge, this applies each chunk exactly once and in order, even if messages are lost or
// duplicated.
//
// Small proposals have a high-priority send queue, because they are typically claims and
// acknowledgements that consumers wait for. Overtaking is safe, because concurrent commits have no
// defined order.
type sender struct {
	publish     func(b []byte) error
	name        string
	incarnation uint64
	disks       *slowDisks // slow disks extend the timeouts
	// These fields hold the constants of the same names, except in tests.
	resendAfter, resendPause time.Duration
	chunkMax                 int

	mu          sync.Mutex
	freeSpace   sync.Cond
	epoch       uint64
	quick, bulk sendQueue
	bodies      shipping
	inFlight    []inflightChunk // ascending numbers
	flightBytes int
	link        linkWindow
	rounds      rounds
	saturation  saturation
	next        uint64
	progress    time.Time // time of the last commit, or of the first send after being idle
	tried       time.Time // time of the last resend or progress
	elected     time.Time // when the replicated log last got a new leader
	again       bool      // resend all chunks in flight
	closed      error     // if set, new proposals fail with this error
	resent      atomic.Int64
	kick        chan struct{}
	stop        chan struct{}
	done        chan struct{}
}

func newSender(name string, incarnation uint64, publish func([]byte) error, disks *slowDisks, resendAfter, resendPause time.Duration) *sender {
	o := &sender{
		publish: publish, name: name, incarnation: incarnation, resendAfter: resendAfter, resendPause: resendPause, closed: errNotJoined,
		disks: disks, chunkMax: chunkMax, kick: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{}),
	}
	o.freeSpace.L = &o.mu
	o.link.paths, o.link.probeDue = map[probePath]*pathState{}, make(chan struct{}, 1)
	o.rounds.ordered, o.rounds.awaited = map[string]chunkRef{}, map[string]chunkRef{}
	go o.run()
	return o
}

var errNotJoined = &logstore.UnavailableError{Err: errors.New("this node has not joined yet")}

// begin starts an epoch by queueing its join chunk. It discards all chunks from earlier epochs.
func (o *sender) begin(epoch uint64, description []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.epoch, o.closed, o.next = epoch, nil, 1
	o.quick, o.bulk, o.inFlight, o.flightBytes = sendQueue{}, sendQueue{}, nil, 0
	o.bodies.shipments, o.bodies.bytes = nil, 0
	o.link.waiting, o.link.second = nil, nil
	o.quick.add(append(o.beginChunk(roster.KindJoin, len(description)), description...))
	o.wake()
}

func (o *sender) beginChunk(k roster.Kind, freeSpace int) []byte {
	return roster.BeginChunk(make([]byte, 0, roster.ChunkHeader+len(o.name)+freeSpace), k, o.name, o.epoch, o.incarnation)
}

// add puts a complete chunk into a send queue.
func (l *sendQueue) add(b []byte) {
	l.count = 0
	l.chunks = append(l.chunks, b)
	l.bytes += len(b)
}

func (l *sendQueue) take() []byte {
	b := l.chunks[0]
	l.chunks[0] = nil
	l.bytes -= len(b)
	if l.chunks = l.chunks[1:]; len(l.chunks) == 0 {
		l.count = 0
	}
	return b
}

// isFull reports whether a proposal of this size must wait for space in the send queue.
func (l *sendQueue) isFull(size int) bool { return l.bytes > 0 && l.bytes+size > senderBytes }

// propose queues a proposal, and blocks while its send queue is full.
func (o *sender) propose(ctx context.Context, p []byte) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	l := &o.bulk
	if len(p) <= quickMax {
		l = &o.quick
	}
	if o.closed == nil && l.isFull(len(p)) {
		stop := context.AfterFunc(ctx, func() { o.mu.Lock(); o.freeSpace.Broadcast(); o.mu.Unlock() })
		defer stop()
		for o.closed == nil && ctx.Err() == nil && l.isFull(len(p)) {
			o.freeSpace.Wait()
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	switch {
	case o.closed != nil:
		return o.closed
	case len(p) > o.chunkMax || !o.link.holds(len(p)):
		o.split(p)
	default:
		o.batch(l, p)
	}
	o.wake()
	return nil
}

// batch adds a proposal to the send queue's last chunk, or starts a new chunk.
func (o *sender) batch(l *sendQueue, p []byte) {
	if n := len(l.chunks); n == 0 || l.count == 0 || l.count == roster.ProposalsMax || len(l.chunks[n-1])+len(p) > chunkBytes {
		l.add(o.beginChunk(roster.KindData, max(len(p)+binary.MaxVarintLen32, 4<<10)))
	}
	last := &l.chunks[len(l.chunks)-1]
	roster.RaiseVersion(*last, logstore.VersionOf(p))
	before := len(*last)
	*last = append(binary.AppendUvarint(*last, uint64(len(p))), p...)
	l.bytes += len(*last) - before
	l.count++
}

// control queues a chunk that changes a node's membership.
func (o *sender) control(k roster.Kind, name string, epoch uint64) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed != nil {
		return o.closed
	}
	o.quick.add(roster.AppendAbout(o.beginChunk(k, len(name)+8), name, epoch))
	o.wake()
	return nil
}

// split queues a large proposal as several chunks.
func (o *sender) split(p []byte) {
	version := logstore.VersionOf(p)
	size := o.link.pieceBytes(o.chunkMax / 2)
	for len(p) > 0 {
		n, k := min(len(p), size), roster.KindPart
		if n == len(p) {
			k = roster.KindLast
		}
		piece := append(o.beginChunk(k, n), p[:n]...)
		roster.RaiseVersion(piece, version)
		o.bulk.add(piece)
		p = p[n:]
	}
}

func (o *sender) wake() { wake(o.kick) }

// wake signals c without blocking.
func wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// seen marks the chunks up to number as committed, and removes them from the window.
func (o *sender) seen(epoch, number uint64, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if epoch != o.epoch {
		return
	}
	n := 0
	for n < len(o.inFlight) && o.inFlight[n].number <= number {
		o.flightBytes -= len(o.inFlight[n].bytes)
		o.bodies.bytes -= o.inFlight[n].named
		o.link.ordered += int64(len(o.inFlight[n].bytes) + o.inFlight[n].named)
		o.rounds.trip = now.Sub(o.inFlight[n].sent)
		o.inFlight[n] = inflightChunk{}
		n++
	}
	if n == 0 {
		return
	}
	o.inFlight = o.inFlight[n:]
	o.link.advance(now)
	o.progress, o.tried = now, now
	o.freeSpace.Broadcast()
	o.wake()
}

// resend schedules all chunks in flight to be resent. After one chunk is lost, the roster rejects
// all later ones.
func (o *sender) resend() {
	o.mu.Lock()
	o.again = true
	o.mu.Unlock()
}

// resendToNewLeader resends all chunks in flight immediately, and then with backoff until they are
// committed.
func (o *sender) resendToNewLeader(now time.Time) {
	o.mu.Lock()
	o.again, o.elected = true, now
	o.rounds.end() // the old leader may have been a writer
	o.mu.Unlock()
	o.wake()
}

// stuckFor returns how long chunks have been in flight without any being committed, or 0 if none
// are in flight.
func (o *sender) stuckFor(now time.Time) time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.inFlight) == 0 {
		return 0
	}
	return now.Sub(o.progress)
}

// waitingBytes returns the size of the chunks that are not committed yet.
func (o *sender) waitingBytes() int64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.unordered()
}

// unordered is waitingBytes for a caller that holds the lock.
func (o *sender) unordered() int64 {
	return int64(o.flightBytes + o.bodies.bytes + o.quick.bytes + o.bulk.bytes)
}

// end makes waiting and future proposals fail with err.
func (o *sender) end(err error) {
	o.mu.Lock()
	o.closed = err
	o.freeSpace.Broadcast()
	o.mu.Unlock()
}

func (o *sender) close() {
	o.end(logstore.ErrClosed)
	close(o.stop)
	<-o.done
}

func (o *sender) run() {
	defer close(o.done)
	t := time.NewTimer(resendPause)
	defer t.Stop()
	for {
		for _, b := range o.due(time.Now()) {
			if err := o.publish(b); err != nil {
				break // the connection is down or full; retry on the timer
			}
		}
		t.Reset(o.nextWakeup(time.Now()))
		select {
		case <-o.stop:
			return
		case <-o.kick:
		case <-t.C:
		}
	}
}

// due returns the chunks to send or resend now.
func (o *sender) due(now time.Time) (bs [][]byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	slow := o.link.patience(now) + o.disks.times(syncsPerResend)
	after := o.resendAfter + slow
	if o.tried.After(o.progress) {
		after *= 2 // back off, because resending adds load to a slow disk
	}
	// Retry sooner after an election, even if chunks are being committed. A new leader may be
	// announced, and commit its predecessor's entries, before it accepts new ones.
	if o.elected.After(o.progress) || now.Sub(o.elected) < o.resendAfter {
		after = min(after, max(o.tried.Sub(o.elected), 0)+o.resendPause+slow)
	}
	if since := now.Sub(o.tried); len(o.inFlight) > 0 && (since >= after || o.again && since >= o.resendPause) {
		for _, f := range o.toResend() {
			bs = append(bs, f.bytes)
		}
		o.resent.Add(int64(len(bs)))
		o.tried, o.again = now, false
	}
	small := 0
	o.rounds.wakeAt = time.Time{}
	for _, f := range o.inFlight {
		if len(f.bytes) < smallBytes && f.named == 0 {
			small++
		}
	}
	// send takes chunks from a send queue while the windows and the small-chunk limit allow.
	send := func(l *sendQueue, fits func(size int) bool) {
		for len(l.chunks) > 0 {
			size := len(l.chunks[0])
			if !fits(size) || size < smallBytes && !o.rounds.admits(small, now) || !o.admits(l, now) {
				return
			}
			if size < smallBytes {
				small++
				o.rounds.sent(o.name, chunkRef{o.incarnation, o.next}, now)
			}
			bs = append(bs, o.launch(l.take(), 0, now))
		}
	}
	send(&o.quick, func(int) bool { return len(o.inFlight) < windowChunks && o.flightBytes < 2*windowBytes })
	bs = o.launchReferences(bs, now)
	send(&o.bulk, func(size int) bool {
		if len(o.bodies.shipments) > 0 || o.shipsNext(now) { // the pieces of a proposal keep their order
			return false
		}
		return len(o.inFlight) == 0 || len(o.inFlight) < windowChunks && o.flightBytes+size <= windowBytes
	})
	o.ship(now)
	o.noteSaturation(now)
	o.link.requestProbe()
	if len(bs) > 0 {
		o.freeSpace.Broadcast()
	}
	return bs
}

// toResend returns the chunks to resend. A timeout may only mean that the replicated log is slow,
// and resending the whole window would crowd out new chunks. For a large window it therefore
// returns only the last chunk. If earlier ones were lost, that chunk arrives out of order and
// triggers a full resend. This does not work for a lost join, because later chunks are then
// rejected as expired.
func (o *sender) toResend() []inflightChunk {
	if joining := o.inFlight[0].number == 1; o.again || joining || o.flightBytes <= chunkBytes {
		return o.inFlight
	}
	return o.inFlight[len(o.inFlight)-1:]
}

// launch assigns a chunk its number and marks it as in flight. named is the size of the referenced
// body, or 0.
func (o *sender) launch(b []byte, named int, now time.Time) []byte {
	roster.FinishChunk(b, o.next)
	if len(o.inFlight) == 0 {
		o.progress, o.tried = now, now
	}
	o.inFlight = append(o.inFlight, inflightChunk{o.next, b, named, now})
	o.flightBytes += len(b)
	o.next++
	return b
}
