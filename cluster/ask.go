package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// answerPiece is the size of the messages that carry an answer. An empty one ends it.
	answerPiece = 512 << 10
	// AnswerMax bounds an answer. It is below what the NATS client buffers for a subscription.
	AnswerMax = 48 << 20
	// answerWait is how long a node may take to begin its answer, and to go on with it.
	answerWait = 2 * time.Second
)

// Answer has f answer the questions that other nodes put to this one, one at a time, until stop is
// called. Questions and answers stay out of the replicated log.
func (n *Node) Answer(f func(question []byte) []byte) (stop func(), err error) {
	s, err := n.p.b.nc.Subscribe(n.o.subject("ask."+n.o.Node), func(m *nats.Msg) {
		for piece := range slices.Chunk(f(m.Data), answerPiece) {
			if m.Respond(piece) != nil {
				return // without the end, the other node takes nothing
			}
		}
		m.Respond(nil)
	})
	if err != nil {
		return nil, fmt.Errorf("subscribing to requests from other nodes: %w", err)
	}
	return func() { s.Unsubscribe() }, nil // it fails only on a closed connection
}

// Ask returns another node's answer. It fails if the node is silent, or of a release without
// Answer.
func (n *Node) Ask(ctx context.Context, node string, question []byte) (answer []byte, err error) {
	nc := n.p.b.nc
	s, err := nc.SubscribeSync(nc.NewInbox())
	if err != nil {
		return nil, err
	}
	defer s.Unsubscribe() // nothing is awaited any more
	if err := nc.PublishRequest(n.o.subject("ask."+node), s.Subject, question); err != nil {
		return nil, err
	}
	for len(answer) <= AnswerMax {
		wait, cancel := context.WithTimeout(ctx, answerWait)
		m, err := s.NextMsgWithContext(wait)
		cancel()
		if err != nil {
			return nil, fmt.Errorf("node '%s' does not answer: %w", node, err)
		}
		if len(m.Data) == 0 {
			return answer, nil
		}
		answer = append(answer, m.Data...)
	}
	return nil, fmt.Errorf("the response from node '%s' exceeds %d MiB", node, AnswerMax>>20)
}
