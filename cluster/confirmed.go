package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/logstore/revision"
)

// A node confirms a write only after it has applied it. To see every confirmed write, a node
// therefore asks all members for their positions and applies the log up to the highest, which needs
// no disk. At that position, every member must be live, and must be the process that has answered.
// Otherwise the node makes a round trip through the replicated log. No write can be missed:
//
//   - A process that has answered has reported at least what it had confirmed.
//   - The writes of an epoch that has ended precede that end in the log.
//   - A restarted member locks its directory, so its earlier process cannot answer.
//   - A new directory serves no client until a member that will be asked has applied its join.
//
// With external NATS, new nodes alone could expire all old ones, so positions are not used there.

const (
	subjectPosition = "position." // + the name of the node that is asked
	// positionWait is how long a silent member can delay a request. After missAfter, it is not asked.
	positionWait = beatEvery
	// appliedWait is how long a node waits for its own log. A round trip then reports any outage.
	appliedWait = time.Second
	// introductionPoll is the pause between the questions of a new node.
	introductionPoll = 20 * time.Millisecond
)

// memberPosition is a member's answer.
type memberPosition struct {
	Epoch       uint64 `json:"epoch"`
	Incarnation uint64 `json:"incarnation"`
	Applied     uint64 `json:"applied"`
	IsNew       bool   `json:"new,omitempty"` // the member is still in awaitIntroduction
}

// answerPositions serves the other members' questions until this node closes.
func (n *Node) answerPositions(epoch uint64) error {
	own := n.memberWriters()[n.o.Node]
	if own.Epoch != epoch {
		return nil // the node is replaced already
	}
	s, err := n.p.b.nc.Subscribe(n.o.subject(subjectPosition+n.o.Node), func(m *nats.Msg) {
		answer, _ := json.Marshal(memberPosition{epoch, own.Incarnation, n.store.LastSeq(), n.isNew.Load()}) // cannot fail
		if n.ctx.Err() == nil {                                                                              // otherwise this process may have begun another epoch
			m.Respond(answer) // the asking node has a timeout
		}
	})
	if err != nil {
		return fmt.Errorf("subscribing to requests for this node's position: %w", err)
	}
	context.AfterFunc(n.ctx, func() { s.Unsubscribe() }) // it fails only on a closed connection
	return nil
}

// memberWriters returns the members' epochs from the log, which may be ahead of Members.
func (n *Node) memberWriters() map[string]roster.Writer {
	writers := map[string]roster.Writer{}
	for key, raw := range n.writerKeys() {
		name := strings.TrimPrefix(key, roster.WriterPrefix)
		if _, isMember := n.store.Get(roster.MemberPrefix + name); isMember {
			writers[name], _ = roster.ParseWriter(raw) // an unreadable one is not live
		}
	}
	return writers
}

// askPositions asks the other live members at once, and returns the answers that arrive in time.
func (n *Node) askPositions(ctx context.Context) map[string]memberPosition {
	ctx, cancel := context.WithTimeout(ctx, positionWait)
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	answers := map[string]memberPosition{}
	for _, m := range n.Live() {
		if m.Name == n.o.Node {
			continue
		}
		asking.Go(func() {
			var p memberPosition
			reply, err := n.p.b.nc.RequestWithContext(ctx, n.o.subject(subjectPosition+m.Name), nil)
			if err == nil && json.Unmarshal(reply.Data, &p) == nil {
				mu.Lock()
				defer mu.Unlock()
				answers[m.Name] = p
			}
		})
	}
	asking.Wait()
	return answers
}

func (p memberPosition) isFrom(w roster.Writer) bool {
	return w.Live && p.Epoch == w.Epoch && p.Incarnation == w.Incarnation
}

// AwaitConfirmed implements logstore.Sequencer.
func (r *replicatedLog) AwaitConfirmed(ctx context.Context) bool {
	return r.awaitConfirmed != nil && r.awaitConfirmed(ctx)
}

func (n *Node) awaitConfirmed(ctx context.Context) bool {
	s := n.situation(time.Now())
	isMissing := func(p peerState) bool { return !p.Live || !p.isNeighbour() }
	if s.isExternal || slices.ContainsFunc(s.peers, isMissing) || n.store.Available() != nil ||
		!n.store.AllHaveRevision(revision.Positions) {
		return false
	}
	answers := n.askPositions(ctx)
	if len(answers) < len(s.peers)-1 {
		return false
	}
	var highest uint64
	for _, p := range answers {
		highest = max(highest, p.Applied)
	}
	if !n.awaitApplied(ctx, highest) {
		return false
	}
	writers := n.memberWriters()
	own := writers[n.o.Node]
	delete(writers, n.o.Node)
	for name, w := range writers {
		if !answers[name].isFrom(w) {
			return false
		}
	}
	return own.Live && own.Epoch == s.self.Epoch
}

// awaitApplied reports whether the log has applied a transaction within appliedWait.
func (n *Node) awaitApplied(ctx context.Context, seq uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, appliedWait)
	defer cancel()
	for changed := n.store.Changed(); n.store.LastSeq() < seq; changed = n.store.Changed() {
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// awaitIntroduction waits until no member can catch up without learning of this new node.
func (n *Node) awaitIntroduction(ctx context.Context) error {
	joined := n.store.LastSeq()
	isOlder := func(m Member) bool { return m.Name != n.o.Node && m.revision() < revision.Positions }
	for !slices.ContainsFunc(n.Members(), isOlder) && !n.isKnown(n.askPositions(ctx), joined) {
		select {
		case <-time.After(introductionPoll):
		case <-ctx.Done():
			return fmt.Errorf("waiting for another node to apply this node's join: %w", context.Cause(ctx))
		}
	}
	n.isNew.Store(false)
	return nil
}

// isKnown reports whether an established member has reached a position, or else all live ones.
func (n *Node) isKnown(answers map[string]memberPosition, position uint64) bool {
	byAll := true
	for name, w := range n.memberWriters() {
		p := answers[name]
		switch {
		case name == n.o.Node || !w.Live:
		case !p.isFrom(w) || p.Applied < position:
			byAll = false
		case !p.IsNew:
			return true
		}
	}
	return byAll
}
