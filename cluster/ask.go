package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// answerPiece is the size of the messages into which a response is split. An empty message ends
	// the response.
	answerPiece = 512 << 10
	// AnswerMax is the maximum size of a response. It is below the NATS client's buffer limit for a
	// subscription.
	AnswerMax = 48 << 20
	// answerWait is the timeout for each message of a response.
	answerWait = 2 * time.Second
)

// Answer serves other nodes' Ask requests with f, one at a time, until stop is called. Requests and
// responses bypass the replicated log.
func (n *Node) Answer(f func(question []byte) []byte) (stop func(), err error) {
	s, err := n.p.b.nc.Subscribe(n.o.subject("ask."+n.o.Node), func(m *nats.Msg) {
		for piece := range slices.Chunk(f(m.Data), answerPiece) {
			if m.Respond(piece) != nil {
				return // the requester discards an unterminated response
			}
		}
		m.Respond(nil)
	})
	if err != nil {
		return nil, fmt.Errorf("subscribing to requests from other nodes: %w", err)
	}
	return func() { s.Unsubscribe() }, nil // it fails only on a closed connection
}

// Ask sends a request to another node and returns the response. It fails if that node does not
// respond, or runs a release without Answer.
func (n *Node) Ask(ctx context.Context, node string, question []byte) (answer []byte, err error) {
	nc := n.p.b.nc
	s, err := nc.SubscribeSync(nc.NewInbox())
	if err != nil {
		return nil, err
	}
	defer s.Unsubscribe() // no more responses are expected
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
