package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	subjectReply = "reply." // + the name of the consumer's node
	// replyWait is how long a broken link can delay a reply. It is far above a round trip.
	replyWait = 250 * time.Millisecond
	// replyPause is how long a node is not sent direct replies after a timeout, so that a broken link
	// does not delay every reply.
	replyPause = 2 * time.Second

	replyAccepted = "+"
	replyRefused  = "-"
)

// ServeReplies calls accept for each direct reply that another node sends, one at a time, until
// this node closes. accept must not block.
func (n *Node) ServeReplies(accept func(request []byte) bool) error {
	s, err := n.p.b.nc.Subscribe(n.o.subject(subjectReply+n.o.Node), func(m *nats.Msg) {
		response := replyRefused
		if accept(m.Data) {
			response = replyAccepted
		}
		m.Respond([]byte(response)) // the sender copes with a lost response
	})
	if err != nil {
		return fmt.Errorf("subscribing to direct replies from other nodes: %w", err)
	}
	context.AfterFunc(n.ctx, func() { s.Unsubscribe() }) // it fails only on a closed connection
	return nil
}

// ReplySender returns a function that offers a direct reply to another node, outside the
// replicated log. If isKnown is false, that node may have accepted the reply, or may do so later.
func (n *Node) ReplySender() func(node string, request []byte) (isAccepted, isKnown bool) {
	var pausedUntil sync.Map // by node
	return func(node string, request []byte) (bool, bool) {
		now := time.Now()
		until, wasPaused := pausedUntil.Load(node)
		if wasPaused && now.Before(until.(time.Time)) || slices.Contains(n.situation(now).missed(), node) {
			return false, true
		}
		m, err := n.p.b.nc.Request(n.o.subject(subjectReply+node), request, replyWait)
		if err != nil {
			pausedUntil.Store(node, time.Now().Add(replyPause))
			return false, errors.Is(err, nats.ErrNoResponders)
		}
		return string(m.Data) == replyAccepted, true
	}
}
