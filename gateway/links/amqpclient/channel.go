package amqpclient

import (
	"cmp"
	"errors"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// ErrCancelled means that the broker has cancelled the channel's consumer.
var ErrCancelled = errors.New("the broker has cancelled the consumer")

// Event is a method from the broker, with the content of a delivery, a get or a return.
type Event struct {
	Method           wire.Method
	Properties, Body []byte // Body is nil if Size is over record.MaxBatchSize
	Size             uint64 // size of the body
}

// cost returns the event's size for the budget.
func (e *Event) cost() int {
	const overhead = 256 // approximate size of the event and its method
	switch e.Method.(type) {
	case *wire.BasicDeliver, *wire.BasicGetOk:
		return overhead + len(e.Properties) + len(e.Body)
	}
	return 0
}

// Channel is an AMQP channel. It belongs to one goroutine, which must finally call Drop. Its
// deliveries count against the budget from their arrival until Release, so a slow owner blocks the
// connection's other channels only when the budget is exhausted.
type Channel struct {
	c       *conn
	id      uint16
	arrived chan struct{}

	// These fields belong to the channel's owner.
	taken     int    // the cost of the events that Next has returned since Release
	published uint64 // number of messages passed to AwaitConfirms
	hasLeft   bool
	onLeave   func() // may be nil

	// These fields belong to the connection's reader.
	expected byte // the type of the next frame
	partial  Event
	received uint64 // body bytes received for the incomplete event

	isClosing bool // either side has sent channel.close; guarded by conn.writing

	mu    sync.Mutex
	inbox []Event
	err   error // why no more events will arrive
}

func newChannel(c *conn, id uint16) *Channel {
	return &Channel{c: c, id: id, arrived: make(chan struct{}, 1), expected: wire.FrameMethod}
}

func (ch *Channel) put(e Event) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	if ch.err == nil {
		ch.inbox = append(ch.inbox, e)
		ch.c.budget.add(-e.cost())
		ch.wake()
	}
}

// fail ends the channel, and drops its buffered deliveries. They cannot be acknowledged, so the
// broker redelivers them.
func (ch *Channel) fail(why error) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	var answers []Event
	for _, e := range ch.inbox {
		if cost := e.cost(); cost > 0 {
			ch.c.budget.add(cost)
		} else {
			answers = append(answers, e)
		}
	}
	ch.inbox, ch.err = answers, cmp.Or(ch.err, why)
	ch.wake()
}

func (ch *Channel) wake() {
	select {
	case ch.arrived <- struct{}{}:
	default:
	}
}

// Err returns why the channel has ended, or nil.
func (ch *Channel) Err() error {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	return ch.err
}

// Next returns the next event, or one without a method if late fires first.
func (ch *Channel) Next(late <-chan time.Time) (Event, error) {
	for {
		if e, err := ch.Poll(); e.Method != nil || err != nil {
			return e, err
		}
		select {
		case <-ch.arrived:
		case <-late:
			return Event{}, nil
		}
	}
}

// Poll is like Next, but does not wait.
func (ch *Channel) Poll() (e Event, err error) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	if len(ch.inbox) == 0 {
		return e, ch.err
	}
	e, ch.inbox[0] = ch.inbox[0], Event{}
	ch.inbox, ch.taken = ch.inbox[1:], ch.taken+e.cost()
	return e, nil
}

// Release returns the memory of the deliveries from Next to the budget.
func (ch *Channel) Release() {
	ch.c.budget.add(ch.taken)
	ch.taken = 0
}

// Lags reports whether the budget is stalling the connection. In that case, silence does not mean
// that the broker is unresponsive.
func (ch *Channel) Lags() bool { return ch.c.budget.wasSpent(lagTime) }

// IsSilent reports whether the broker has exceeded its timeout for a request that was sent at the
// given time.
func (ch *Channel) IsSilent(sent time.Time) bool {
	return time.Since(sent) >= answerTimeout && !ch.c.budget.wasSpent(answerTimeout)
}

// Arrived returns a channel that is signalled when Poll may have an event.
func (ch *Channel) Arrived() <-chan struct{} { return ch.arrived }

// IsBlocked reports whether an alarm keeps the broker from reading the connection.
func (ch *Channel) IsBlocked() bool { return ch.c.isBlocked.Load() }

// Sibling returns a new channel on the same connection. Any goroutine may call it.
func (ch *Channel) Sibling() (*Channel, error) { return ch.c.open() }

// Abort ends the whole connection at once. Any goroutine may call it.
func (ch *Channel) Abort() { ch.c.fail(errEnded) }

// Ended returns a channel that is closed with the connection. It is safe for concurrent use.
func (ch *Channel) Ended() <-chan struct{} { return ch.c.failed }

// Quit closes the whole connection cleanly, but does not wait for a broker that is blocking it.
func (ch *Channel) Quit() {
	if !ch.IsBlocked() { // the connection is closed regardless of the response
		_, _ = Call[*wire.ConnectionCloseOk](ch.c.control, &wire.ConnectionClose{ReplyCode: uint16(wire.Success)})
	}
	ch.Abort()
}

// PropertiesMax returns the maximum size of a message's properties, which must fit in one frame.
func (ch *Channel) PropertiesMax() int {
	const contentHeader = 12 // the class, the weight and the size of the body
	return ch.c.frameMax - wire.FrameOverhead - contentHeader
}

func (ch *Channel) AppendPublish(frames []byte, m *wire.BasicPublish, properties, body []byte) []byte {
	ch.c.hasPublished.Store(true)
	return wire.AppendContent(m.AppendFrame(frames, ch.id), ch.id, properties, body, ch.c.frameMax)
}

// Send sends methods, unless the channel has failed.
func (ch *Channel) Send(methods ...wire.Method) error {
	var frames []byte
	for _, m := range methods {
		frames = m.AppendFrame(frames, ch.id)
	}
	return ch.SendFrames(frames)
}

// SendFrames sends whole frames of the channel, unless it has failed.
func (ch *Channel) SendFrames(frames []byte) error {
	ch.c.writing.Lock()
	defer ch.c.writing.Unlock()
	if err := ch.Err(); err != nil {
		return err
	}
	if err := ch.c.write(frames); err != nil {
		return cmp.Or(ch.Err(), err)
	}
	return nil
}

// Call sends a request, and waits for a method of the type M. It calls Release, and drops the
// deliveries before the answer, which the broker requeues when the channel ends.
func Call[M wire.Method](ch *Channel, request wire.Method) (answer M, err error) {
	if err := ch.Send(request); err != nil {
		return answer, err
	}
	return Await[M](ch)
}

// Await is like Call, for a request that was already sent.
func Await[M wire.Method](ch *Channel) (M, error) {
	sent, late := time.Now(), time.NewTicker(answerTimeout)
	defer late.Stop()
	for {
		ch.Release()
		e, err := ch.Next(late.C)
		answer, is := e.Method.(M)
		if is || err != nil {
			return answer, err
		}
		if e.Method == nil && ch.IsSilent(sent) {
			return answer, ErrSilent
		}
	}
}

func (ch *Channel) sendClose() {
	ch.c.writing.Lock()
	defer ch.c.writing.Unlock()
	if !ch.isClosing {
		ch.isClosing = true
		_ = ch.c.write((&wire.ChannelClose{ReplyCode: uint16(wire.Success)}).AppendFrame(nil, ch.id)) // a failure ends the channel too
	}
}

// Close closes the channel once the broker has processed all acknowledgements.
func (ch *Channel) Close() error {
	ch.sendClose()
	_, err := Await[*wire.ChannelCloseOk](ch)
	if err == nil && ch.leave() {
		_, err = Call[*wire.ConnectionCloseOk](ch.c.control, &wire.ConnectionClose{ReplyCode: uint16(wire.Success)})
		ch.c.fail(errEnded)
	}
	return err
}

// Drop closes the channel without waiting for the broker. It does nothing after a successful Close.
func (ch *Channel) Drop() {
	if ch.leave() {
		ch.c.fail(errEnded)
	} else {
		ch.sendClose()
	}
}

// leave frees what the channel holds, and reports whether the caller must end the connection.
func (ch *Channel) leave() (wasLast bool) {
	if ch.hasLeft {
		return false
	}
	ch.hasLeft = true
	ch.fail(errEnded)
	ch.Release()
	if ch.onLeave != nil {
		ch.onLeave()
	}
	return ch.c.leave()
}
