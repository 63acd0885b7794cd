package stomp

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/protocols/stomp/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// disconnect is a client's request to end its connection. It holds the receipt of the DISCONNECT.
type disconnect receipt

func (disconnect) Error() string { return "the client has disconnected" }

// lingerMax is how long the broker keeps reading after its last frame. Closing a socket with unread
// input would discard that frame.
const lingerMax = 2 * time.Second

// end tells the client why its connection ends, and releases the connection's resources.
func (c *connection) end(cause error) {
	c.flushCounts()
	c.parser.Forget()
	held := c.holdsMessages() // before the transactions are forgotten
	c.transactions = nil
	c.SetReceived(0)
	c.StopWatchingRights()

	leaves, isClean := errors.AsType[disconnect](cause)
	r, isRefusal := errors.AsType[*refusal](cause)
	why, stopClosing := queue.ConnectionLost, func() bool { return false }
	switch {
	case isClean:
		why = queue.ChannelClosed
		c.cancelAll() // this comes first, so that no auto-acknowledged message is taken from its queue but not sent
	case isRefusal:
		why = r.requeueReason()
		c.sayGoodbye(r)
		// The rest may wait for the cluster's majority, and clients reconnect only after the close.
		stopClosing = time.AfterFunc(c.s.o.Limits.CloseTimeout, func() { c.sock.Close() }).Stop
	default:
		c.logLoss(cause, held)
	}
	c.fallSilent(nil)
	c.takeDown(why)
	stopClosing()                   // a slow reader gets the write timeout to read its messages and the ERROR
	c.s.o.Clients.Remove(&c.Listed) // remove the listing only now, so that an operator can end a wait for the disk
	if isClean && leaves.wanted {
		c.out.End(c.appendReceipt(c.out.Begin(), leaves.id))
	}
	if c.CloseWriter() && (isClean || isRefusal) {
		c.linger()
	}
}

// sayGoodbye writes the receipts that are due, and then the ERROR.
func (c *connection) sayGoodbye(r *refusal) {
	if !r.isEarlier {
		_, _ = c.publisher.Flush(), c.writeDueReceipts() // a failure leaves the receipts out
	}
	r = cmp.Or(c.failure.Load(), r) // an earlier frame's error comes first
	if r.summary != connectionForced {
		c.s.counts.errors.Add(1)
	}
	switch {
	case r.summary == internalError:
		c.s.log.Errorf("connection %s: closing: %q", c.Name, r.Error())
	case !r.isLogged:
		c.s.log.Infof("connection %s: closing: %q", c.Name, r.Error())
	}
	c.fallSilent(r)
}

// fallSilent ends deliveries and receipts. It writes an ERROR as the last frame, unless r is nil.
func (c *connection) fallSilent(r *refusal) {
	c.pulse.Stop()
	c.writing.Lock()
	defer c.writing.Unlock()
	if r != nil {
		c.out.End(c.appendError(c.out.Begin(), r))
	}
	c.silent = true
	for _, sub := range c.subscriptions {
		sub.ledger.Close()
	}
}

func (c *connection) appendError(b []byte, r *refusal) []byte {
	start, v, body := len(b), c.encoder.Version, r.body()
	b = wire.AppendHeader(c.encoder.Begin(b, wire.Error), v, "message", r.summary)
	if r.receipt != nil {
		b = wire.AppendHeader(b, v, "receipt-id", *r.receipt)
	}
	if r.subscription != nil {
		b = wire.AppendHeader(b, v, "subscription", *r.subscription)
	}
	b = wire.AppendHeader(b, v, "content-type", "text/plain")
	b = wire.AppendHeader(b, v, "version", versionsServed)
	return c.encoder.End(wire.AppendLength(b, len(body)), start, body)
}

// holdsMessages reports whether the end of the connection would requeue messages. A stream's
// messages are never requeued.
func (c *connection) holdsMessages() bool {
	for _, sub := range c.settling {
		if !sub.origin.Streamed && (sub.ledger.Unsettled() > 0 || c.isInTransaction(sub)) {
			return true
		}
	}
	return false
}

// logLoss logs why the connection broke. A socket that was merely closed is logged only if the
// client held messages, because an operator will then look for the cause of their redelivery.
func (c *connection) logLoss(cause error, held bool) {
	switch writeErr := c.out.Err(); {
	case errors.Is(writeErr, os.ErrDeadlineExceeded): // CloseWriter logs this
	case errors.Is(cause, io.EOF) && !held: // a port scan, or a browser whose page was closed
	case writeErr == nil && errors.Is(cause, os.ErrDeadlineExceeded) && c.holder != nil:
		c.s.counts.heartbeatsMissed.Add(1)
		c.s.log.Infof("connection %s: closed after missed heartbeats: nothing received from the client for %v (three intervals)", c.Name, c.silence)
	case writeErr == nil && errors.Is(cause, os.ErrDeadlineExceeded):
		c.s.log.Infof("connection %s: closed, no CONNECT came within %v", c.Name, c.s.o.Limits.HandshakeTimeout)
	default:
		c.s.log.Infof("connection %s: lost: %v", c.Name, cmp.Or(writeErr, cause))
	}
}

// takeDown ends the subscriptions, requeues the unsettled messages, and commits the client's last
// publishes.
func (c *connection) takeDown(why queue.Why) {
	defer c.publisher.Release()
	if c.holder == nil {
		return
	}
	defer c.s.counts.connections.Add(-1)
	warn := func(err error, effect string) {
		if err != nil {
			c.s.log.Warnf("connection %s: %s: %v", c.Name, effect, err)
		}
	}
	warn(c.settler.Barrier.Abandon(), "requeuing acknowledged messages, because earlier messages are not stored")
	c.s.o.Queues.OwnerLeaving(c.owner())
	c.cancelAll()
	c.settler.Finish()
	warn(c.holder.Close(c.Waits, why), "cannot requeue its messages yet; will retry")
	// On a full disk, the rest takes long, and requeued messages can be consumed to free space.
	if why == queue.ConnectionLost {
		c.GiveUp()
	}
	warn(c.publisher.Finish(), "messages sent without a receipt just before it closed were lost")
	if c.hasOwn {
		warn(c.s.o.Queues.OwnerGone(c.Waits, c.owner()), "its exclusive queues could not be deleted")
	}
}

// cancelAll ends all subscriptions. The caller closes the holder afterwards.
func (c *connection) cancelAll() {
	leaving := slices.SortedFunc(maps.Values(c.subscriptions), bySerial)
	if len(leaving) == 0 {
		return
	}
	consumers := make([]*queue.Consumer, len(leaving))
	for i, sub := range leaving {
		c.remove(sub)
		consumers[i] = sub.Queue.Load()
	}
	c.CancelBeforeClose(consumers, c.beforeLeaving(leaving...))
}

// linger closes the broker's side, and reads until the client closes its own. A SEND cuts that
// short. The input may not be parsable any more, so any occurrence of the word counts.
func (c *connection) linger() {
	half, ok := c.sock.(interface{ CloseWrite() error })
	if !ok || c.IsGone() || half.CloseWrite() != nil {
		return
	}
	var cutoff stream.Cutoff
	defer cutoff.Stop()
	c.IgnoreEvents(time.Now().Add(lingerMax))
	const word = "SEND"
	buf, kept := make([]byte, 4<<10), 0
	for {
		n, err := c.sock.Read(buf[kept:])
		if err != nil {
			return
		}
		if n += kept; bytes.Contains(buf[:n], []byte(word)) {
			cutoff.Start(c.sock)
		}
		kept = copy(buf, buf[max(0, n-len(word)+1):n]) // the word may span two reads
	}
}
