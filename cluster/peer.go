package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// Peer is this process's NATS connection and embedded server, if any. It lives as long as the
// process. A Node, which follows the replicated log, may end earlier and be restarted.
type Peer struct {
	o  Options
	b  *natsServer
	js jetstream.JetStream
	id string // random id that distinguishes processes with the same node name

	lock       io.Closer // lock on the data directory
	home       home
	replicaEnd uint64 // the last sequence that the embedded server had stored before its start
	copies     copies
	clock      *clock
	forgoes    bool                 // see freeSpaceRequest
	listener   atomic.Pointer[Node] // receives the heartbeats; may be nil
	lastEpoch  atomic.Uint64        // epoch of the last closed Node, whose join may still arrive

	// watchReplica sets these fields, because greetings and heartbeats must not wait for NATS's locks.
	replica    atomic.Pointer[replicaState] // nil without a replica
	deadlocked atomic.Bool                  // see deadlockWarning

	mu        sync.Mutex
	self      greeting
	member    *Node // nil unless this process is a member
	damaged   bool  // the last Node found this node's replica damaged
	logDamage error // log corruption that the last Node could not repair
}

// greeting is a process's response to a starting node's hello request.
type greeting struct {
	Node     string    `json:"node"`
	Process  string    `json:"process"`
	Server   string    `json:"server,omitempty"`    // embedded server; omitted by older releases
	Last     uint64    `json:"last"`                // last sequence number in its log
	Identity string    `json:"identity"`            // the replicated log that it follows, or ""
	Ready    bool      `json:"ready"`               // Last and Identity have been read from the log
	Replaces string    `json:"replaces,omitempty"`  // see home
	HeldBack bool      `json:"held_back,omitempty"` // see holdBackIfBlank
	Revision int       `json:"revision,omitempty"`  // the program's; omitted before revision 12
	JoinInfo *joinInfo `json:"roll,omitempty"`

	Replica *replicaState `json:"replica,omitempty"` // omitted by older releases
}

// Start starts the embedded server, or connects to external NATS. It fails if the data directory or
// a running node shows that this node must not join. On a full disk it returns a Peer that has a
// Fault. After a *FaultError, another start may succeed, unless the error is also ErrServerHangs.
func Start(o Options) (*Peer, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	p := &Peer{o: o, id: randomText(10), copies: copies{open: map[string]*servedCopy{}}}
	p.self = greeting{Node: o.Node, Process: p.id, Revision: revision.Latest}
	if p.lock, err = lockDirectory(o.Dir); err != nil {
		return nil, err
	}
	if p.home, err = readHome(o.Dir); err == nil {
		err = p.home.check(&p.o)
	}
	if err == nil && p.faultIfFull() {
		return p, nil
	}
	if err = p.admit(); err == nil {
		p.b, err = startNATS(&p.o)
		if errors.Is(err, ErrServerHangs) {
			return nil, err // the lock stays, because the server may still write
		}
		if err != nil && p.faultIfFull() {
			return p, nil
		}
	}
	if err != nil {
		return nil, errors.Join(err, p.lock.Close())
	}
	p.self.Server = p.b.name
	p.b.joined.Store(p.home.Identity != "")
	p.b.manageVoters()
	p.b.keepQuorum(len(o.Seeds))
	p.o.lacksMajority, p.o.hasWritablePeer = p.lacksMajority, p.hasWritablePeer
	p.o.isTied = func() bool { return p.b.isTied(len(o.Seeds), p.b.voters()) }
	p.o.isDeadlocked = p.deadlocked.Load
	p.b.disk = vfs.Watch(timedFS{o.watched, &p.b.syncTime}, OrderDir(o.Dir), o.DiskTimeout)
	if p.b.srv != nil {
		go p.b.supervise(o.DiskTimeout)
		go p.watchReplica()
		go p.watchMismatches(p.b.life)
	}
	if p.js, err = jetstream.New(p.b.nc); err != nil {
		return nil, errors.Join(err, p.Close())
	}
	if err := p.startClock(); err != nil {
		return nil, errors.Join(err, p.Close())
	}
	if err := p.answer("beat", p.handleHeartbeat); err != nil {
		return nil, errors.Join(err, p.Close())
	}
	if err := p.answer("hello", func(m *nats.Msg) {
		p.mu.Lock()
		g := p.self
		g.HeldBack, g.Replica = p.b.heldBack.Load(), p.replica.Load()
		if p.member != nil {
			g.JoinInfo = p.member.joinInfo()
		}
		p.mu.Unlock()
		reply(m, g)
	}); err != nil {
		return nil, errors.Join(err, p.Close())
	}
	return p, nil
}

// handleHeartbeat records a heartbeat. Disk latencies are recorded even before this node joins,
// because its JetStream timeouts already depend on them.
func (p *Peer) handleHeartbeat(m *nats.Msg) {
	var b beat
	if json.Unmarshal(m.Data, &b) != nil {
		return
	}
	p.o.disks.note(b.Node, b.DiskWait)
	p.o.disks.note(p.o.Node, p.b.disk.Waited()) // a starting node sends no heartbeats
	if n := p.listener.Load(); n != nil {
		n.receiveHeartbeat(&b)
	}
}

// answer subscribes f to one of the cluster's subjects.
func (p *Peer) answer(what string, f func(*nats.Msg)) error {
	if _, err := p.b.nc.Subscribe(p.o.subject(what), f); err != nil {
		// The subscription ends with the connection.
		return fmt.Errorf("subscribing to requests from other nodes: %w", err)
	}
	return nil
}

func reply(m *nats.Msg, v any) {
	b, err := json.Marshal(v)
	if err != nil {
		panic("cannot encode a response as JSON: " + err.Error())
	}
	m.Respond(b) // the requester retries
}

// Close closes the connection and stops the embedded server. Close the Node first.
func (p *Peer) Close() error {
	err := p.b.stop()
	p.b.disk.Close()
	if err != nil {
		return err // the server may still write, so the directory stays locked
	}
	return p.lock.Close()
}

// helloWait is how long a node collects responses to a hello request.
const helloWait = 500 * time.Millisecond

// sayHello broadcasts a hello request, and returns the greetings received within wait.
func sayHello(ctx context.Context, nc *nats.Conn, o *Options, wait time.Duration) (all []greeting, err error) {
	inbox := nc.NewInbox()
	s, err := nc.SubscribeSync(inbox)
	if err != nil {
		return nil, err
	}
	defer s.Unsubscribe() // later responses are not needed
	if err := nc.PublishRequest(o.subject("hello"), inbox, nil); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for {
		m, err := s.NextMsgWithContext(ctx)
		if err != nil {
			return all, nil // the wait has expired
		}
		var g greeting
		if json.Unmarshal(m.Data, &g) == nil {
			all = append(all, g)
		}
	}
}

// checkNodeName returns an error if another process uses this node's name, or if this node was
// removed or replaced.
func (p *Peer) checkNodeName(ctx context.Context) error {
	all, err := sayHello(ctx, p.b.nc, &p.o, helloWait)
	for _, g := range all {
		if g.Process == p.id {
			continue
		}
		if dismissed := g.dismissal(&p.o, p.home); dismissed != nil {
			return &permanentError{dismissed}
		}
		if g.Node == p.o.Node {
			err = nameTaken(p.o.Node)
		}
	}
	return err
}

// Waiting describes what the starting node is waiting for, or returns "".
func (p *Peer) Waiting() string {
	text, _ := p.o.waiting.Load().(string)
	return cmp.Or(p.Mismatch(), text)
}
