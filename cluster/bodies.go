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

// A body is a large chunk that is sent directly to the nodes, while the replicated log carries only
// a reference to it. Nodes exchange the following messages about bodies. All are one-way, and any
// may be lost.
const (
	subjectBody = "body" // a body, broadcast by its writer
	// subjectKept + writer acknowledges a synced body. Payload: body id, server name.
	subjectKept = "kept."
	// subjectFetch requests a body from all nodes, or from one if a node name is appended. Payload:
	// body id, u64 sequence of the reference, requesting node.
	subjectFetch   = "fetch"
	subjectFetched = "fetched." // + requesting node; carries the body
	// subjectPassed + requesting node reports that the sender has applied a body but no longer has
	// it. Payload: body id.
	subjectPassed = "passed."
)

const (
	// bodyGracePeriod is how long a node waits for a body after its reference arrives, before
	// fetching it.
	bodyGracePeriod = 100 * time.Millisecond
	// fetchTimeout is the timeout for a fetch, after which all nodes are asked.
	fetchTimeout = 500 * time.Millisecond
	// fetchDoublings is how many times fetchTimeout doubles. Backoff matters because every node
	// that is asked sends the whole body.
	fetchDoublings = 3
	// missingAfter is how long a body may be missing before the node copies another node's log or
	// logs an error. It is also how long fetches go to all nodes after a writer fails to respond.
	missingAfter = 10 * time.Second
)

// bodies stores incoming bodies, resolves the replicated log's references to them, and serves other
// nodes' fetches.
type bodies struct {
	o       *Options
	server  string
	store   *bodyStore
	publish func(subject string, data []byte)
	// replicated is nil while the log is closed. The node then serves bodies but stores no new ones.
	replicated atomic.Pointer[replicatedLog]

	mu     sync.Mutex
	wanted *wantedBody

	// These fields belong to the goroutine that applies the replicated log.
	behind bool                 // the last body was fetched, so fetch the next without waiting
	silent map[string]time.Time // when a writer last failed to answer

	fetched, damaged atomic.Int64
}

func newBodies(o *Options, server string, store *bodyStore, publish func(string, []byte)) *bodies {
	return &bodies{o: o, server: server, store: store, publish: publish, silent: map[string]time.Time{}}
}

// wantedBody is the body that the apply loop is waiting for.
type wantedBody struct {
	id      roster.BodyID
	arrived chan arrival
	passed  atomic.Bool // another node has applied the body but no longer has it
}

type arrival struct {
	roster.Body
	fetched bool
}

// handlers returns this node's message handlers, keyed by subject.
func (b *bodies) handlers() map[string]func(data []byte) {
	node := b.o.Node
	return map[string]func([]byte){
		subjectBody:               func(data []byte) { b.receive(data, false) },
		subjectFetched + node:     func(data []byte) { b.receive(data, true) },
		subjectKept + node:        b.handleBodyAck,
		subjectFetch:              b.handleFetch,
		subjectFetch + "." + node: b.handleFetch,
		subjectPassed + node:      b.handlePassed,
	}
}

// attach enables r to read and send bodies. send must not block. Call attach before r is used.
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
	if w := b.waitingFor(body.ID); w != nil { // deliver even if the body store is full
		select {
		case w.arrived <- arrival{body, fetched}:
		default:
		}
	}
}

func (b *bodies) handleBodyAck(data []byte) {
	if id, server, ok := roster.CutBodyID(data); ok {
		if r := b.replicated.Load(); r != nil {
			r.out.kept(id, string(server), time.Now())
		}
	}
}

func (b *bodies) handleFetch(data []byte) {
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

func (b *bodies) handlePassed(data []byte) {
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

// getWritten is like get, but first waits for the body's write, so that the log can point to the
// staged copy.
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

// find returns the body that the chunk at sequence refers to, fetching it if necessary. It never
// skips a body: it waits until one arrives, or until the only option is to copy another node's log.
func (b *bodies) find(ctx context.Context, sequence uint64, c *roster.Chunk) (roster.Body, error) {
	w := &wantedBody{id: c.Named, arrived: make(chan arrival, 1)}
	b.want(w)
	defer b.want(nil)
	if body, ok := b.getWritten(ctx, w.id); ok {
		b.behind = false
		return body, nil
	}
	wait := bodyGracePeriod + b.patience()
	if b.behind {
		wait = 0
	}
	request := append(binary.LittleEndian.AppendUint64(w.id.Append(nil), sequence), b.o.Node...)
	for try, since := 0, time.Now(); ; try, wait = try+1, fetchTimeout<<min(try, fetchDoublings)+b.patience() {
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
			if b.o.hasWritablePeer != nil && b.o.hasWritablePeer(ctx) {
				b.o.log.Errorf("%v yet: later entries cannot be applied until it arrives", err)
			} else {
				b.o.log.Errorf("%v: later entries cannot be applied; start a node that has the batch, or if none is left, %s", err, recoverAdvice)
			}
			since = time.Now()
		}
		b.publish(b.fetchSubject(c.Writer, try), request)
	}
}

// patience returns the extra time to wait for a body because of network congestion.
func (b *bodies) patience() time.Duration {
	if r := b.replicated.Load(); r != nil {
		return r.out.patience()
	}
	return 0
}

// fetchSubject returns the subject for a fetch. The writer is asked first, because every node that
// is asked sends the body.
func (b *bodies) fetchSubject(writer string, try int) string {
	if try > 0 {
		b.silent[writer] = time.Now()
	}
	if writer == b.o.Node || time.Since(b.silent[writer]) < missingAfter {
		return subjectFetch
	}
	return subjectFetch + "." + writer
}

// missingBodyError means that no node has supplied a referenced body.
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
