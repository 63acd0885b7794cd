package cluster

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

const (
	// reclaimEvery is how often a node frees bodies and decides whether to send large chunks as
	// bodies.
	reclaimEvery = time.Second
	// replicasEvery is how often an idle node asks for the stream's replicas, if they seem unchanged.
	replicasEvery = 10 * time.Second
)

// bodyLink connects a node's bodies to the other nodes. It uses its own NATS connection, because
// NATS disconnects slow consumers and that must not interrupt the replicated log.
type bodyLink struct {
	*bodies
	nc       *nats.Conn
	outgoing chan []byte
}

func bodiesDir(dir string) string { return filepath.Join(OrderDir(dir), bodiesFolder) }

// openBodies starts serving this node's bodies. This happens before the log is open, because the
// nodes from which it may have to copy a log can need those bodies to join. Bodies are disabled
// with external NATS, because the replicated log could outlive them.
func (n *Node) openBodies(freeMin int64) (err error) {
	if n.p.b.srv == nil {
		return nil
	}
	store, err := openBodyStore(bodyStoreOptions{
		fs: vfs.OS, dir: bodiesDir(n.o.Dir), identity: n.s.identity, limit: n.o.StreamBytes, freeMin: freeMin,
		fileBytes: bodyFileBytes, fileLife: n.erasure.after / 4, warnf: n.o.log.Warnf,
	})
	if err != nil {
		return err
	}
	l := &bodyLink{outgoing: make(chan []byte, windowChunks)}
	l.bodies = newBodies(n.o, n.p.b.name, store, l.publish)
	l.nc, err = nats.Connect("", nats.InProcessServer(n.p.b.srv), nats.UserInfo(clientUser, n.o.Secret),
		nats.Name("polylog bodies "+n.o.Node), nats.NoEcho(), nats.MaxReconnects(-1), nats.ReconnectWait(retryPause),
		// Lost bodies are fetched later.
		nats.ReconnectBufSize(-1), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	if err != nil {
		store.close()
		return fmt.Errorf("opening the NATS connection for large batches: %w", err)
	}
	n.bodies = l
	for subject, handle := range l.handlers() {
		s, err := l.nc.Subscribe(n.o.subject(subject), func(m *nats.Msg) { handle(m.Data) })
		if err != nil {
			return fmt.Errorf("subscribing to large batches from other nodes: %w", err)
		}
		if err := s.SetPendingLimits(-1, bodyQueueBytes); err != nil {
			return errors.Join(err, s.Unsubscribe())
		}
	}
	return nil
}

func (l *bodyLink) publish(subject string, data []byte) {
	l.nc.Publish(l.o.subject(subject), data) // any of these messages may be lost
}

func (l *bodyLink) attach(r *replicatedLog) {
	l.bodies.attach(r, func(body []byte) {
		select {
		case l.outgoing <- body:
		default: // the sender falls back to the stream
		}
	})
}

// sendAll publishes this node's bodies until ctx ends. It runs separately from the sender so that
// bodies do not delay small chunks.
func (l *bodyLink) sendAll(ctx context.Context) {
	for {
		select {
		case body := <-l.outgoing:
			l.publish(subjectBody, body)
		case <-ctx.Done():
			return
		}
	}
}

func (n *Node) closeBodies() {
	if l := n.bodies; l != nil {
		l.nc.Close()
		l.store.close()
	}
}

func (n *Node) bodyBytes() int64 {
	if n.bodies == nil {
		return 0
	}
	return n.bodies.store.size()
}

// watchBodies frees bodies, and tells the sender whether to send them and where to store them.
func (n *Node) watchBodies() {
	var before *replicaState // the local replica in the last round
	var trusted time.Time    // until this time, the server list is queried only if the replica changes
	n.every(reclaimEvery, func() {
		sends, replica := n.sendsBodies(), n.p.replica.Load()
		if !sends {
			n.replicated.out.setReplicas(nil)
		}
		// The query would be a large part of an idle node's CPU use. A response right after a change may
		// be stale, so only a later response is cached.
		isSteady := sends && replica.isUnchangedSince(before)
		before = replica
		if !isSteady {
			trusted = time.Time{}
		}
		var first uint64
		if sends && time.Now().After(trusted) || n.bodyBytes() > 0 {
			if info, err := n.s.info(n.ctx); err == nil {
				first, trusted = info.State.FirstSeq, time.Time{}
				servers := replicaServers(info)
				if sends {
					n.replicated.out.setReplicas(servers)
				}
				if isSteady && servers != nil {
					trusted = time.Now().Add(replicasEvery)
				}
			}
		}
		n.bodies.reclaim(n.store, n.s.numbering, first)
	})
}

// sendsBodies reports whether bodies are enabled and all members appear to have disk space for
// them.
func (n *Node) sendsBodies() bool {
	const margin = 4 * bodyFileBytes
	disk := n.replicated.admission.fullest.Load()
	return n.o.Bodies &&
		(disk == nil || disk.Free > disk.Min+margin) && n.bodyBytes() < n.o.StreamBytes-n.o.StreamBytes/8
}

// replicaServers returns the stream's voting servers, including offline ones, or nil if it has no
// leader. A body stored on a majority of these is available to any quorum.
func replicaServers(info *jetstream.StreamInfo) []string {
	c := info.Cluster
	if c == nil || c.Leader == "" {
		return nil
	}
	servers := []string{c.Leader}
	for _, r := range c.Replicas {
		servers = append(servers, r.Name)
	}
	return servers
}
