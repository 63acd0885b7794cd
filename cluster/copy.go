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

// A node whose log is empty or too far behind copies another node's log. It broadcasts a request,
// accepts the first offer, downloads the files in pieces, and opens them. While the copy is open,
// the source node retains those files and the later entries of the replicated log.

const (
	copyPiece = 512 << 10
	// copyAhead is the number of pieces that are requested concurrently.
	copyAhead = 8
	// copyIdle is the idle timeout after which the source node closes a copy.
	copyIdle = 30 * time.Second
	// copyTimeout is the first timeout of a request for an offer or a piece. The node tries each
	// piece up to copyTries times.
	copyTimeout = 5 * time.Second
	copyTries   = 6
	// offerWaitMax bounds the wait for an offer, for which the other node writes a checkpoint.
	offerWaitMax = 8 * copyTimeout
	// copiesMax limits how many copies a node serves concurrently.
	copiesMax = 4
)

// copies tracks the log snapshots that this node is serving to other nodes.
type copies struct {
	mu   sync.Mutex
	open map[string]*servedCopy
}

type servedCopy struct {
	s    *logstore.Snapshot
	used time.Time
}

// held returns the last entry of the oldest open copy, or 0 if none is open.
func (c *copies) held() (min uint64) {
	c.expire(time.Now().Add(-copyIdle)) // the requesting node may be gone
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, g := range c.open {
		if min == 0 || g.s.Seq < min {
			min = g.s.Seq
		}
	}
	return min
}

// offer is the response to a request for a copy of the log.
type offer struct {
	Node     string                  `json:"node"`
	ID       string                  `json:"id"`
	Identity string                  `json:"identity"`
	Seq      uint64                  `json:"seq"`
	Files    []logstore.SnapshotFile `json:"files"`
	Err      string                  `json:"error,omitempty"`
	Writers  map[string][]byte       `json:"writers,omitempty"` // the keys under roster.WriterPrefix
}

// pieceRequest requests part of a copy, or closes the copy if Done is set.
type pieceRequest struct {
	ID   string `json:"id"`
	File int    `json:"file"`
	Off  int64  `json:"off"`
	N    int    `json:"n"`
	Done bool   `json:"done,omitempty"`
	// Damaged comes with Done, and names a file in which the receiver has found damage.
	Damaged string `json:"damaged,omitempty"`
}

// serveCopies starts serving copies of this node's log. Only members serve copies, because their
// logs are known to match the replicated log.
func (n *Node) serveCopies() (stop func(), err error) {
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
	listen("batch."+n.o.Node, n.serveBatch)
	listen("room", n.handleFreeSpaceRequest)
	return func() {
		for _, s := range subs {
			s.Unsubscribe() // the connection may be gone
		}
		giving.Wait()
		c.expire(time.Time{})
	}, err
}

// offer takes a snapshot and offers it to the requesting node. A member without quorum also makes
// an offer, because regaining quorum may depend on its log. It waits first, so that up-to-date
// members can respond sooner.
func (n *Node) offer(c *copies, m *nats.Msg) {
	if string(m.Data) == n.o.Node {
		return
	}
	if n.store.Available() != nil {
		select {
		case <-time.After(copyTimeout / 5):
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
	c.open[o.ID] = &servedCopy{s, time.Now()}
	c.mu.Unlock()
	n.o.log.Infof("sending node '%s' a copy of the log: %d files", m.Data, len(s.Files))
	reply(m, o)
}

// expire closes the copies idle since the given time, or all copies for the zero time.
func (c *copies) expire(before time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, g := range c.open {
		if before.IsZero() || g.used.Before(before) {
			delete(c.open, id)
			g.s.Close() // only unpins files
		}
	}
}

// give responds to a pieceRequest with the piece's checksum and bytes.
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
		m.Respond(nil) // the requester retries
		return
	case r.Done:
		store.Suspect(r.Damaged)
		g.s.Close()    // only unpins files
		m.Respond(nil) // the copy is closed either way
		return
	case r.N < 0 || r.N > copyPiece:
		return
	}
	b := make([]byte, 4+r.N)
	if r.N > 0 {
		if _, err := g.s.ReadAt(r.File, b[4:], r.Off); err != nil {
			m.Respond([]byte{0}) // the requester retries
			return
		}
	}
	binary.LittleEndian.PutUint32(b, crc32.Checksum(b[4:], roster.CRCTable))
	m.Respond(b) // the requester retries
}
