package cluster

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/logstore"
)

// Nodes exchange these messages about bodies. None is a request, and any may be lost.
const (
	subjectBody = "body" // a body, from its writer to all
	// + writer: the body's id, then the name of the server that has synced it
	subjectKept = "kept."
	// + node, or alone for all nodes: the body's id, u64 sequence of its name, then the asking node
	subjectFetch   = "fetch"
	subjectFetched = "fetched." // + asking node: the body
	// + asking node: the body's id, from a node that lacks it and has applied its name
	subjectPassed = "passed."
)

const (
	// lateBy is how long after its name a body may still be on its way.
	lateBy = 100 * time.Millisecond
	// askAfter is how long an answer may take before all nodes are asked.
	askAfter = 500 * time.Millisecond
	// askDoublings is how often that wait doubles. Every node that is asked sends the whole body
	// again.
	askDoublings = 3
	// missingAfter is how long a body may be missing before the node takes a copy of a log or logs an
	// error. It is also how long a writer that did not answer is not asked alone.
	missingAfter = 10 * time.Second
)

// bodies keeps the bodies that come to this node, finds those that names ask for, and serves
// others.
type bodies struct {
	o       *Options
	server  string
	store   *bodyStore
	publish func(subject string, data []byte)
	// replicated is nil while the log is closed. The node then serves bodies and keeps no new ones.
	replicated atomic.Pointer[replicatedLog]

	mu     sync.Mutex
	wanted *wantedBody

	// These fields belong to the goroutine that follows the replicated log.
	behind bool                 // the last body had to be fetched, so the next one will not come by itself
	silent map[string]time.Time // when a writer last failed to answer

	fetched, damaged atomic.Int64
}

func newBodies(o *Options, server string, store *bodyStore, publish func(string, []byte)) *bodies {
	return &bodies{o: o, server: server, store: store, publish: publish, silent: map[string]time.Time{}}
}

// wantedBody is the body for which following waits.
type wantedBody struct {
	id      roster.BodyID
	arrived chan arrival
	passed  atomic.Bool // another node has applied the name, and lacks the body
}

type arrival struct {
	roster.Body
	fetched bool
}

// handlers returns the functions that take this node's messages, by subject.
func (b *bodies) handlers() map[string]func(data []byte) {
	node := b.o.Node
	return map[string]func([]byte){
		subjectBody:               func(data []byte) { b.receive(data, false) },
		subjectFetched + node:     func(data []byte) { b.receive(data, true) },
		subjectKept + node:        b.hearKept,
		subjectFetch:              b.hearFetch,
		subjectFetch + "." + node: b.hearFetch,
		subjectPassed + node:      b.hearPassed,
	}
}

// attach lets a replicated log read bodies, and send them to the other nodes with a function that
// does not block. It is called before the replicated log is used.
func (b *bodies) attach(r *replicatedLog, send func(body []byte)) {
	r.findBody = b.find
	r.out.mu.Lock()
	defer r.out.mu.Unlock()
	r.out.bodies.send = func(body roster.Body) {
		id := body.ID
		b.store.keep(body, func() { r.out.kept(id, b.server, time.Now()) })
		send(body.Bytes)
	}
	b.replicated.Store(r)
}

func (b *bodies) receive(data []byte, fetched bool) {
	if b.replicated.Load() == nil {
		return
	}
	body, err := roster.ParseBody(data)
	if err != nil {
		b.noteDamage(fmt.Errorf("receiving a large batch from another node: %w", err))
		return
	}
	var synced func()
	if !fetched {
		writer, id := body.Writer, body.ID
		synced = func() { b.publish(subjectKept+writer, append(id.Append(nil), b.server...)) }
	}
	b.store.keep(body, synced)
	if w := b.waitingFor(body.ID); w != nil { // it does not depend on room in the store
		select {
		case w.arrived <- arrival{body, fetched}:
		default:
		}
	}
}

func (b *bodies) hearKept(data []byte) {
	if id, server, ok := roster.CutBodyID(data); ok {
		if r := b.replicated.Load(); r != nil {
			r.out.kept(id, string(server), time.Now())
		}
	}
}

func (b *bodies) hearFetch(data []byte) {
	id, rest, ok := roster.CutBodyID(data)
	if !ok || len(rest) < 8 || CheckName(string(rest[8:])) != nil {
		return
	}
	sequence, node := binary.LittleEndian.Uint64(rest), string(rest[8:])
	if body, ok := b.get(id); ok {
		b.publish(subjectFetched+node, body.Bytes)
	} else if r := b.replicated.Load(); r != nil && r.last.Load() >= sequence {
		b.publish(subjectPassed+node, id.Append(nil))
	}
}

func (b *bodies) hearPassed(data []byte) {
	id, _, _ := roster.CutBodyID(data)
	if w := b.waitingFor(id); w != nil {
		w.passed.Store(true)
	}
}

func (b *bodies) get(id roster.BodyID) (roster.Body, bool) {
	body, ok, err := b.store.get(id)
	if err != nil {
		b.noteDamage(err)
	}
	return body, ok
}

// getWritten is get after the body's write, so that the log can point to it if it was staged.
func (b *bodies) getWritten(ctx context.Context, id roster.BodyID) (roster.Body, bool) {
	b.store.awaitWrite(ctx, id)
	return b.get(id)
}

func (b *bodies) noteDamage(err error) {
	b.damaged.Add(1)
	b.o.log.Warnf("%v; the batch will be fetched from another node if needed", err)
}

func (b *bodies) waitingFor(id roster.BodyID) *wantedBody {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.wanted == nil || b.wanted.id != id {
		return nil
	}
	return b.wanted
}

func (b *bodies) want(w *wantedBody) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.wanted = w
}

// find returns the body that a name at a sequence stands for. It waits until a node has sent it, or
// until only a copy of another node's log can help. It never skips a body.
func (b *bodies) find(ctx context.Context, sequence uint64, c *roster.Chunk) (roster.Body, error) {
	w := &wantedBody{id: c.Named, arrived: make(chan arrival, 1)}
	b.want(w)
	defer b.want(nil)
	if body, ok := b.getWritten(ctx, w.id); ok {
		b.behind = false
		return body, nil
	}
	wait := lateBy + b.patience()
	if b.behind {
		wait = 0
	}
	request := append(binary.LittleEndian.AppendUint64(w.id.Append(nil), sequence), b.o.Node...)
	for try, since := 0, time.Now(); ; try, wait = try+1, askAfter<<min(try, askDoublings)+b.patience() {
		select {
		case a := <-w.arrived:
			b.behind = a.fetched
			if a.fetched {
				b.fetched.Add(1)
			} else if body, ok := b.getWritten(ctx, w.id); ok {
				return body, nil
			}
			return a.Body, nil
		case <-ctx.Done():
			return roster.Body{}, context.Cause(ctx)
		case <-time.After(wait):
		}
		if time.Since(since) >= missingAfter {
			err := &missingBodyError{w.id, c.Writer, sequence}
			if w.passed.Load() {
				return roster.Body{}, fmt.Errorf("%w, although another node has already applied the entry: %w", err, &BehindError{Need: sequence, First: sequence, Damaged: true})
			}
			if b.o.othersServe != nil && b.o.othersServe(ctx) {
				b.o.log.Errorf("%v yet: later entries cannot be applied until it arrives", err)
			} else {
				b.o.log.Errorf("%v: later entries cannot be applied; start a node that has the batch, or if none is left, %s", err, recoverAdvice)
			}
			since = time.Now()
		}
		b.publish(b.whomToAsk(c.Writer, try), request)
	}
}

// patience returns how much longer a body takes because links are full.
func (b *bodies) patience() time.Duration {
	if r := b.replicated.Load(); r != nil {
		return r.out.patience()
	}
	return 0
}

// whomToAsk returns the subject for a fetch. The writer is asked first, because every node that is
// asked sends the body.
func (b *bodies) whomToAsk(writer string, try int) string {
	if try > 0 {
		b.silent[writer] = time.Now()
	}
	if writer == b.o.Node || time.Since(b.silent[writer]) < missingAfter {
		return subjectFetch
	}
	return subjectFetch + "." + writer
}

// missingBodyError means that a body is not to be had.
type missingBodyError struct {
	id       roster.BodyID
	writer   string
	sequence uint64
}

func (e *missingBodyError) Error() string {
	return fmt.Sprintf("entry %d of the replicated log refers to the large batch %v from node '%s', which no node has sent", e.sequence, e.id, e.writer)
}

// reclaim frees the bodies that no node can ask for. first is the stream's first sequence.
func (b *bodies) reclaim(s *logstore.Store, n numbering, first uint64) {
	b.store.decide(func(body *roster.Body) bool { return roster.IsDecided(s, body) }, func() uint64 {
		applied, _ := s.Following()
		sequence, _ := n.split(applied)
		return sequence
	})
	b.store.free(first, time.Now())
}
