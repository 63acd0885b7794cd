package cluster

import (
	"encoding/json"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/polylog-broker/polylog/internal/tick"
)

// Each pair of NATS servers has two connections. One carries bodies, heartbeats, and chunks sent to
// the replicated log's leader. The other belongs to the system account, and carries Raft entries
// from that leader to its followers. Either can be saturated, so probes (window.go) use both. The
// subjects are part of the protocol between releases.
const (
	// Broadcast by a writer; the replicated log's leader relays it on the Raft connection.
	subjectProbe    = "mark"
	subjectProbeAck = "echo." // + the writer's incarnation; an ack is the probe with its Path filled in
	// subjectPulse carries a node's name on the Raft connection, so that its peers know that it is
	// alive while its heartbeats queue behind a large body.
	subjectPulse = "pulse"
)

// probe is sent after a writer's chunks to measure the queueing delay on the links.
type probe struct {
	Writer   uint64        `json:"writer"` // the writer's incarnation
	Position int64         `json:"position"`
	Sent     time.Duration `json:"sent"` // since the writer's first probe
	Path     probePath     `json:"path,omitzero"`
}

// prober sends this node's probes and acks those of other nodes. It tolerates message loss.
type prober struct {
	n           *Node
	began       time.Time
	system      *nats.Conn  // nil with an external NATS
	leadsStream atomic.Bool // cached, because querying the server can block on its disk and delay acks
}

// sendProbes supplies the congestion window with measurements while the node is a member.
func (n *Node) sendProbes() {
	m := &prober{n: n, began: time.Now()}
	stop, err := m.listen()
	defer stop()
	if err != nil {
		n.o.log.Warnf("cannot measure the network delay to other nodes, so congestion may cause refused writes: %v", err)
		return
	}
	out := n.replicated.out
	t := tick.New(beatEvery)
	var idle idleness
	for {
		select {
		case <-n.over:
			return
		case <-n.ctx.Done():
			return
		case <-t.C:
			t.Next()
			now, received := time.Now(), n.replicated.last.Load()
			s := n.situation(now)
			out.tickLinks(s.neighbours(), now)
			sent, isCalm := out.calm(now)
			isIdle, probes := idle.tick(progress{sent, received}, n.p.b.nc.Stats().OutBytes, isCalm && s.isCalm(received), now)
			if !isIdle && m.system != nil {
				m.system.Publish(n.o.subject(subjectPulse), []byte(n.o.Node))
			}
			if !probes {
				out.skipProbe()
				continue
			}
		case <-out.link.probeDue:
		}
		m.publish(subjectProbe, probe{Writer: n.replicated.incarnation, Position: out.probe(), Sent: time.Since(m.began)})
	}
}

// listen subscribes to probes, acks and pulses. The caller calls stop even after an error.
func (m *prober) listen() (stop func(), err error) {
	n := m.n
	var subs []*nats.Subscription
	stop = func() {
		for _, s := range subs {
			s.Unsubscribe() // the connection may be gone
		}
		m.system.Close()
	}
	subscribe := func(nc *nats.Conn, subject string, f nats.MsgHandler) {
		if err == nil {
			var s *nats.Subscription
			s, err = nc.Subscribe(n.o.subject(subject), f)
			subs = append(subs, s)
		}
	}
	if srv := n.p.b.srv; srv != nil {
		m.system, err = nats.Connect("", nats.InProcessServer(srv), nats.UserInfo(systemUser, n.o.Secret),
			nats.Name("polylog marks "+n.o.Node), nats.MaxReconnects(-1), nats.ReconnectWait(retryPause),
			nats.ReconnectBufSize(-1), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
		subscribe(m.system, subjectProbe, func(msg *nats.Msg) { m.ack(msg.Data, true) })
		subscribe(m.system, subjectPulse, func(msg *nats.Msg) { n.view.notePulse(string(msg.Data), time.Now()) })
		go n.every(beatEvery, func() { // shutdown does not wait for this loop, since the server may hang
			m.leadsStream.Store(srv.JetStreamIsStreamLeader(server.DEFAULT_GLOBAL_ACCOUNT, n.o.streamName()))
		})
	}
	subscribe(n.p.b.nc, subjectProbe, m.handleProbe)
	subscribe(n.p.b.nc, probeAckSubject(n.replicated.incarnation), m.handleProbeAck)
	return stop, err
}

func probeAckSubject(writer uint64) string { return subjectProbeAck + strconv.FormatUint(writer, 10) }

func (m *prober) handleProbe(msg *nats.Msg) {
	m.ack(msg.Data, false)
	if m.leadsStream.Load() {
		m.system.Publish(msg.Subject, msg.Data)
	}
}

func (m *prober) ack(data []byte, raft bool) {
	var k probe
	if json.Unmarshal(data, &k) == nil && k.Writer != m.n.replicated.incarnation {
		k.Path = probePath{m.n.o.Node, raft}
		m.publish(probeAckSubject(k.Writer), k)
	}
}

func (m *prober) handleProbeAck(msg *nats.Msg) {
	var k probe
	if json.Unmarshal(msg.Data, &k) == nil {
		m.n.replicated.out.noteProbeAck(k.Path, k.Position, m.began.Add(k.Sent), time.Now())
	}
}

func (m *prober) publish(subject string, k probe) {
	data, err := json.Marshal(k)
	if err != nil {
		panic("cannot encode a network probe as JSON: " + err.Error())
	}
	m.n.p.b.nc.Publish(m.n.o.subject(subject), data)
}

func (v *clusterView) notePulse(name string, now time.Time) {
	v.note(name, func(c *contact) { c.heard, c.direct = now, now })
}

// neighbours returns the live members from which this node receives messages directly.
func (s situation) neighbours() []string {
	return s.names(func(p peerState) bool { return p.Live && p.isNeighbour() })
}
