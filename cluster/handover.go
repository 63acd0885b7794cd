package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/logstore"
)

// The key stoppingPrefix + node name holds the last epoch in which that node began a clean
// shutdown.
const stoppingPrefix = "cluster/stopping/"

// stepDownLimit is how long a stopping node waits for the election of the stream's next leader.
const stepDownLimit = time.Second

// stoppingMark is the value under stoppingPrefix. It includes the stream's identity, because epochs
// are unique only within a stream.
func (s *stream) stoppingMark(epoch uint64) string { return fmt.Sprint(s.identity, " ", epoch) }

// isStopping reports whether the member has called Withdraw in its current epoch.
func (n *Node) isStopping(m Member) bool {
	mark, ok := n.store.Get(stoppingPrefix + m.Name)
	return ok && string(mark) == n.s.stoppingMark(m.Epoch)
}

// Withdraw takes this node out of Serving on all nodes. The node stays a member, and can write
// until Leave.
func (n *Node) Withdraw(ctx context.Context) error {
	mark := logstore.Put(stoppingPrefix+n.o.Node, []byte(n.s.stoppingMark(n.Epoch())))
	_, err := n.store.Commit(ctx, logstore.Txn{Do: []logstore.Op{mark}})
	return err
}

// Serving returns the live members that are not shutting down, sorted by ID.
func (n *Node) Serving() []Member { return slices.DeleteFunc(n.Live(), n.isStopping) }

// Unreachable returns the live members that a majority has lost contact with. They have not
// expired, and may return.
func (n *Node) Unreachable() (members []Member) {
	s := n.situation(time.Now())
	for _, p := range s.peers {
		if p.Live && s.isLost(p) {
			members = append(members, p.Member)
		}
	}
	return members
}

// Silent returns the names of the live members that are suspected of failure, possibly including
// this node. A member is suspected if it has exited, is lagging, reports that it cannot work, or
// has missed recent heartbeats. This signal is faster but much weaker than Unreachable.
func (n *Node) Silent() []string {
	return n.situation(time.Now()).silent()
}

func (s situation) silent() []string {
	return s.names(func(p peerState) bool {
		cannotWork := p.beatIsCurrent() && (p.beat.Leaves || p.beat.Stranded || p.beat.Paused)
		return p.Live && (p.silence >= missAfter || p.lag >= missAfter || p.hasEnded() || cannotWork)
	})
}

// Successors returns the members that may have taken over from this node, sorted by ID. It is empty
// unless this node has been partitioned from a quorum for long enough to be considered Unreachable.
// The returned members may themselves be down.
func (n *Node) Successors() []Member {
	if n.store.Available() == nil {
		return nil
	}
	return n.situation(time.Now()).successors(n.isStopping)
}

func (s situation) successors(isStopping func(Member) bool) (silent []Member) {
	others := 0
	for _, p := range s.peers {
		if !p.Live || p.Name == s.self.Node || isStopping(p.Member) {
			continue
		}
		others++
		wait := quietAfter
		if p.hasEnded() { // allow time for the member to restart
			wait += s.goneAfter
		}
		// Use p.heard, because p.silence resets after a local pause and would attract clients back.
		if s.now.Sub(p.heard) >= wait {
			silent = append(silent, p.Member)
		}
	}
	slices.SortFunc(silent, func(a, b Member) int { return int(a.ID - b.ID) })
	needed := len(s.peers)/2 + 1
	if s.isExternal {
		needed = others // any node can write alone, so require losing contact with all of them
	}
	if len(silent) < needed {
		return nil
	}
	return silent
}

// Generation returns a number that grows whenever Serving changes. It is equal on nodes that have
// applied the same entries.
//
// Each epoch of each node counts once when it begins, and once more when the node stops serving.
func (n *Node) Generation() (generation uint64) {
	members := n.Members()
	for _, m := range members {
		generation += 2 * m.Epoch
		if m.Live && !n.isStopping(m) {
			generation--
		}
	}
	n.store.Scan(roster.WriterPrefix, func(key string, value []byte) bool {
		// Removed nodes keep counting.
		name := strings.TrimPrefix(key, roster.WriterPrefix)
		w, err := roster.ParseWriter(value)
		if err == nil && !slices.ContainsFunc(members, func(m Member) bool { return m.Name == name }) {
			if w.Live {
				w.Epoch-- // The node has just joined, and Members does not show it yet.
			}
			generation += 2 * w.Epoch
		}
		return true
	})
	return generation
}

// electedSubject is where JetStream announces a new leader of the stream.
func (o *Options) electedSubject() string {
	return server.JSAdvisoryStreamLeaderElectedPre + "." + o.streamName()
}

// resendAfterElections resends the chunks in flight as soon as the stream has a new leader, until
// the node closes. The old leader has dropped them, and the sender's timer takes a second.
func (n *Node) resendAfterElections() {
	sub, err := n.p.b.nc.Subscribe(n.o.electedSubject(), func(*nats.Msg) {
		n.replicated.out.resendToNewLeader(time.Now())
	})
	if err != nil {
		return // The connection is closed, so nothing can be resent either.
	}
	<-n.ctx.Done()
	sub.Unsubscribe() // the connection may be gone
}

// StepDown transfers the stream's Raft leadership to another server while the embedded one can
// still vote. If that fails, the other servers elect a leader by themselves.
func (n *Node) StepDown(ctx context.Context) {
	srv, stream := n.p.b.srv, n.o.streamName()
	if srv == nil || !srv.JetStreamIsStreamLeader(server.DEFAULT_GLOBAL_ACCOUNT, stream) || len(n.Serving()) == 0 {
		return
	}
	elected, err := n.p.b.nc.SubscribeSync(n.o.electedSubject())
	if err != nil {
		return
	}
	defer elected.Unsubscribe() // the connection may be gone
	ctx, cancel := context.WithTimeout(ctx, stepDownLimit)
	defer cancel()
	if srv.JetStreamStepdownStream(server.DEFAULT_GLOBAL_ACCOUNT, stream) == nil {
		elected.NextMsgWithContext(ctx) // the node stops either way
	}
}
