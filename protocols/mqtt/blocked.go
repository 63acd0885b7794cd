package mqtt

import (
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/viewlayer/session"
)

// A refusal in PUBACK or PUBREC is final, so a full disk or storage quota disconnects a publisher,
// which then resends its messages. No client resends with QoS 0, so such a publisher is blocked.

const (
	// blockMax limits a block, because the connection is not read meanwhile: its acknowledgements
	// wait, and a client that has left goes unnoticed. It is the usual keep alive interval.
	blockMax   = time.Minute
	blockRetry = 250 * time.Millisecond
)

// store publishes the packets, and waits for disk or quota space if the client uses QoS 0.
func (c *connection) store(packets []session.Incoming) error {
	s := c.session.Load()
	err := s.Publish(packets)
	if err == nil || !c.mayWait(err) {
		return err
	}
	c.server.opts.log.Warnf("client %.64q from %v: publishing is blocked: %v", c.client, c.conn.RemoteAddr(), err)
	c.listed.Blocked.Store(true)
	defer c.listed.Blocked.Store(false)
	c.wake()
	ending := c.ending()
	for began := time.Now(); c.mayWait(err) && time.Since(began) < blockMax; err = s.Publish(packets) {
		select {
		case <-time.After(blockRetry):
		case <-ending:
			return c.setReadDeadline() // returns the reason
		}
	}
	return err
}

// mayWait reports whether a publish waits after an error. It does not while other clients wait for
// its memory, because one vhost's quota must not stop the others.
func (c *connection) mayWait(err error) bool {
	b := c.server.opts.Memory
	holdsUpOthers := c.in.to > budget.Small && b.IsTight(budget.Incoming) && b.Stats().Waiting > 0
	return c.usesQoS0 && errtype.Is[*logstore.DiskFullError](err) && !holdsUpOthers
}
