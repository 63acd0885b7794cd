package cluster

import (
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

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// Peer is this process's part of the NATS that carries the replicated log. It lives as long as the
// process. A Node, which follows the replicated log, may end earlier and be restarted.
type Peer struct {
	o  Options
	b  *natsServer
	js jetstream.JetStream
	id string // of this process: two with the same name are told apart by it

	lock       io.Closer // of the data directory
	home       home
	replicaEnd uint64 // the last sequence that the embedded server had stored before its start
	copies     copies
	clock      *clock
	forgoes    bool                 // see roomRequest
	listener   atomic.Pointer[Node] // it gets the heartbeats; nil: no Node listens now
	lastEpoch  atomic.Uint64        // that a closed Node had or asked for; its join may arrive later

	// watchReplica sets these fields, because greetings and heartbeats must not wait for NATS's locks.
	replica    atomic.Pointer[replicaState] // nil: the node has none
	deadlocked atomic.Bool                  // see deadlockWarning

	mu        sync.Mutex
	self      greeting
	member    *Node // nil: this process is no member now
	damaged   bool  // this node's copy of the replicated log, as the last Node that followed it has found
	logDamage error // that the last Node has failed to heal
}

// greeting is what a process tells a starting node of itself.
type greeting struct {
	Node     string    `json:"node"`
	Process  string    `json:"process"`
	Server   string    `json:"server,omitempty"`    // the embedded one; an earlier release does not tell
	Last     uint64    `json:"last"`                // what its log has counted
	Identity string    `json:"identity"`            // of the replicated log that its log follows; "": none
	Ready    bool      `json:"ready"`               // it looked at its log
	Replaces string    `json:"replaces,omitempty"`  // see home
	HeldBack bool      `json:"held_back,omitempty"` // see holdBackIfBlank
	JoinInfo *joinInfo `json:"roll,omitempty"`

	Replica *replicaState `json:"replica,omitempty"` // an earlier release does not tell
}

// Start starts the embedded server, or connects to the cluster that is operated elsewhere.
// It fails if the data directory or a running node shows that this node must not join.
// On a full disk it returns a Peer that has a Fault. After a *FaultError, another start may
// succeed, unless the error is also ErrServerHangs.
func Start(o Options) (*Peer, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	p := &Peer{o: o, id: randomText(10), copies: copies{open: map[string]*givenCopy{}}}
	p.self = greeting{Node: o.Node, Process: p.id}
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
	p.b.takeOverVotes()
	p.b.keepQuorum(len(o.Seeds))
	p.o.lacksMajority, p.o.othersServe = p.lacksMajority, p.othersServe
	p.o.isTied = func() bool { return p.b.isTied(len(o.Seeds), p.b.voters()) }
	p.o.isDeadlocked = p.deadlocked.Load
	p.b.disk = vfs.Watch(timedFS{o.watched, &p.b.syncTime}, OrderDir(o.Dir), o.DiskTimeout)
	if p.b.srv != nil {
		go p.b.supervise(o.DiskTimeout)
		go p.watchReplica()
	}
	if p.js, err = jetstream.New(p.b.nc); err != nil {
		return nil, errors.Join(err, p.Close())
	}
	if err := p.startClock(); err != nil {
		return nil, errors.Join(err, p.Close())
	}
	if err := p.answer("beat", p.hearBeat); err != nil {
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

// hearBeat takes in a heartbeat. What it says of its node's disk counts from this process's start,
// because a node needs JetStream long before it is a member.
func (p *Peer) hearBeat(m *nats.Msg) {
	var b beat
	if json.Unmarshal(m.Data, &b) != nil {
		return
	}
	p.o.disks.note(b.Node, b.DiskWait)
	p.o.disks.note(p.o.Node, p.b.disk.Waited()) // a starting node sends no heartbeats
	if n := p.listener.Load(); n != nil {
		n.hear(&b)
	}
}

// answer has f called for each message on a subject of the cluster's.
func (p *Peer) answer(what string, f func(*nats.Msg)) error {
	if _, err := p.b.nc.Subscribe(p.o.subject(what), f); err != nil { // it ends with the connection
		return fmt.Errorf("subscribing to requests from other nodes: %w", err)
	}
	return nil
}

func reply(m *nats.Msg, v any) {
	b, err := json.Marshal(v)
	if err != nil {
		panic("cannot encode a response as JSON: " + err.Error())
	}
	m.Respond(b) // who asked asks again
}

// Close ends the connection and the embedded server, after the Node.
func (p *Peer) Close() error {
	err := p.b.stop()
	p.b.disk.Close()
	if err != nil {
		return err // the server may still write, so the directory stays locked
	}
	return p.lock.Close()
}

// helloWait is how long nodes may take to say who they are.
const helloWait = 500 * time.Millisecond

// sayHello returns the greetings that come within the wait.
func sayHello(ctx context.Context, nc *nats.Conn, o *Options, wait time.Duration) (all []greeting, err error) {
	inbox := nc.NewInbox()
	s, err := nc.SubscribeSync(inbox)
	if err != nil {
		return nil, err
	}
	defer s.Unsubscribe() // nothing comes any more
	if err := nc.PublishRequest(o.subject("hello"), inbox, nil); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for {
		m, err := s.NextMsgWithContext(ctx)
		if err != nil {
			return all, nil // the time is over
		}
		var g greeting
		if json.Unmarshal(m.Data, &g) == nil {
			all = append(all, g)
		}
	}
}

// checkAlone returns why this node cannot have its name: another process has it, or it was
// dismissed.
func (p *Peer) checkAlone(ctx context.Context) error {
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

// Waiting returns what the node has last said that it waits for, or "".
func (p *Peer) Waiting() string {
	text, _ := p.o.waiting.Load().(string)
	return text
}
