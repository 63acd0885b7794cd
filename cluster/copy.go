package cluster

import (
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/logstore"
)

// A node whose log cannot follow the stream any more, or that has none, becomes a copy of another
// one's: it asks all for a copy, takes the first offer, reads the files piece by piece, and opens
// them. While a copy is open, the node that gives it keeps its files and what of the replicated log
// comes behind it.

const (
	copyPiece = 512 << 10
	// copyAhead is how many pieces are asked for at a time.
	copyAhead = 8
	// copyIdle is after how long without a request a copy is closed.
	copyIdle = 30 * time.Second
	// copyTry is the first timeout of a request for an offer or a piece. The node tries each piece up
	// to copyTries times.
	copyTry   = 5 * time.Second
	copyTries = 6
	// offerWaitMax bounds the wait for an offer, for which the other node writes a checkpoint.
	offerWaitMax = 8 * copyTry
	// copiesMax bounds the copies that a node gives at a time.
	copiesMax = 4
)

// copies are those that this node gives.
type copies struct {
	mu   sync.Mutex
	open map[string]*givenCopy
}

type givenCopy struct {
	s    *logstore.Snapshot
	used time.Time
}

// held returns the number of the replicated log up to which the oldest open copy goes; 0: none is
// open.
func (c *copies) held() (min uint64) {
	c.expire(time.Now().Add(-copyIdle)) // the node that asked may be gone
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, g := range c.open {
		if min == 0 || g.s.Seq < min {
			min = g.s.Seq
		}
	}
	return min
}

// offer is what a node that asks for a copy is told.
type offer struct {
	Node     string                  `json:"node"`
	ID       string                  `json:"id"`
	Identity string                  `json:"identity"`
	Seq      uint64                  `json:"seq"`
	Files    []logstore.SnapshotFile `json:"files"`
	Err      string                  `json:"error,omitempty"`
	Writers  map[string][]byte       `json:"writers,omitempty"` // the keys under writerPrefix
}

// pieceRequest asks for a piece of a copy, or that it be closed.
type pieceRequest struct {
	ID   string `json:"id"`
	File int    `json:"file"`
	Off  int64  `json:"off"`
	N    int    `json:"n"`
	Done bool   `json:"done,omitempty"`
	// Damaged comes with Done, and names a file in which the receiver has found damage.
	Damaged string `json:"damaged,omitempty"`
}

// giveCopies makes this node answer others that need a copy. Only members do: what they have is in
// the replicated log.
func (n *Node) giveCopies() (stop func(), err error) {
	c := &n.p.copies
	var subs []*nats.Subscription
	listen := func(subject string, f func(*nats.Msg)) {
		if err != nil {
			return
		}
		var s *nats.Subscription
		if s, err = n.p.b.nc.Subscribe(n.o.subject(subject), f); err == nil {
			subs = append(subs, s)
		}
	}
	var giving sync.WaitGroup
	listen("copy", func(m *nats.Msg) {
		giving.Go(func() { n.offer(c, m) })
	})
	listen("piece."+n.o.Node, func(m *nats.Msg) {
		giving.Go(func() { c.give(m, n.store) })
	})
	listen("batch."+n.o.Node, n.giveBatch)
	listen("room", n.hearRoomRequest)
	return func() {
		for _, s := range subs {
			s.Unsubscribe() // the connection may be gone
		}
		giving.Wait()
		c.expire(time.Time{})
	}, err
}

// offer opens a copy for the node that asks. A member without a majority does so too, because the
// majority may be waiting for its log, but it lets members that are up to date answer first.
func (n *Node) offer(c *copies, m *nats.Msg) {
	if string(m.Data) == n.o.Node {
		return
	}
	if n.store.Available() != nil {
		select {
		case <-time.After(copyTry / 5):
		case <-n.ctx.Done():
			return
		}
	}
	if n.store.Stats().DamagedFiles > 0 {
		n.o.log.Warnf("cannot send a copy of the log to node '%s': this node's log is damaged", m.Data)
		return
	}
	c.expire(time.Now().Add(-copyIdle))
	c.mu.Lock()
	full := len(c.open) >= copiesMax
	c.mu.Unlock()
	if full {
		return
	}
	s, err := n.store.Snapshot(n.ctx)
	if err != nil {
		n.o.log.Warnf("a copy of the log for node '%s' could not be made: %v", m.Data, err)
		return
	}
	o := offer{Node: n.o.Node, ID: randomText(10), Identity: n.s.identity, Seq: s.Seq, Files: s.Files}
	o.Writers = n.writerKeys()
	c.mu.Lock()
	c.open[o.ID] = &givenCopy{s, time.Now()}
	c.mu.Unlock()
	n.o.Logf("sending node '%s' a copy of the log: %d files", m.Data, len(s.Files))
	reply(m, o)
}

// expire closes copies that were not used since a time; the zero time: all.
func (c *copies) expire(before time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, g := range c.open {
		if before.IsZero() || g.used.Before(before) {
			delete(c.open, id)
			g.s.Close() // it only lets go
		}
	}
}

// give answers with a piece: its checksum and its bytes.
func (c *copies) give(m *nats.Msg, store *logstore.Store) {
	var r pieceRequest
	if json.Unmarshal(m.Data, &r) != nil {
		return
	}
	c.mu.Lock()
	g := c.open[r.ID]
	if g != nil {
		g.used = time.Now()
		if r.Done {
			delete(c.open, r.ID)
		}
	}
	c.mu.Unlock()
	switch {
	case g == nil:
		m.Respond(nil) // who asked asks again
		return
	case r.Done:
		store.Suspect(r.Damaged)
		g.s.Close()    // it only lets go
		m.Respond(nil) // it is done
		return
	case r.N < 0 || r.N > copyPiece:
		return
	}
	b := make([]byte, 4+r.N)
	if r.N > 0 {
		if _, err := g.s.ReadAt(r.File, b[4:], r.Off); err != nil {
			m.Respond([]byte{0}) // who asked asks again
			return
		}
	}
	binary.LittleEndian.PutUint32(b, crc32.Checksum(b[4:], roster.CRCTable))
	m.Respond(b) // who asked asks again
}
