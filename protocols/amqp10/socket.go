package amqp10

import (
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore/timing"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/quota"
)

// errEvents means that another goroutine has left work for the reader.
var errEvents = errors.New("there is something else to do")

// post leaves work for the reader, and wakes it. The work's error ends the connection. Any goroutine
// may call post, which does not block.
func (c *connection) post(f func() error) {
	c.mu.Lock()
	c.events = append(c.events, f)
	c.sock.SetReadDeadline(time.Unix(1, 0)) // it fails only on a closed socket, whose reader is awake
	c.mu.Unlock()
}

func (c *connection) runEvents() error {
	c.mu.Lock()
	events := c.events
	c.events = nil
	if c.silence == 0 {
		c.sock.SetReadDeadline(time.Time{}) // the read fails too
	}
	c.mu.Unlock()
	for _, f := range events {
		if err := f(); err != nil {
			return explain(err)
		}
	}
	return nil
}

// setSilence sets after which time without a byte the client counts as dead.
func (c *connection) setSilence(d time.Duration) {
	c.mu.Lock()
	c.silence = d
	if d == 0 && len(c.events) == 0 {
		c.sock.SetReadDeadline(time.Time{}) // the read fails too
	}
	c.mu.Unlock()
}

// socketReader reads from the connection's socket while the reader has nothing else to do.
type socketReader connection

func (r *socketReader) Read(p []byte) (int, error) {
	c := (*connection)(r)
	if len(c.early) > 0 {
		n := copy(p, c.early)
		if c.early = c.early[n:]; len(c.early) == 0 {
			c.early = nil
		}
		c.listed.BytesRead.Add(int64(n))
		return n, nil
	}
	c.flushInflow()
	if err := c.out.Await(); err != nil { // a client that takes no answers is not read on
		return 0, err
	}
	c.mu.Lock()
	if len(c.events) > 0 {
		c.mu.Unlock()
		return 0, errEvents
	}
	if c.silence > 0 {
		c.sock.SetReadDeadline(time.Now().Add(c.silence)) // the read fails too
	}
	c.mu.Unlock()
	c.receiving.BeginIO()
	n, err := c.sock.Read(p)
	c.receiving.EndIO(n)
	if n > 0 {
		c.arrived = timing.Now()
		c.srv.counts.bytesRead.Add(int64(n))
		c.listed.BytesRead.Add(int64(n))
		c.noteAlive()
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.mu.Lock()
		if len(c.events) > 0 {
			err = errEvents
		}
		c.mu.Unlock()
	}
	return n, err
}

// noteAlive keeps the writer from giving up a client that sends, or whose frames are not being read.
func (c *connection) noteAlive() { c.out.Alive(2 * c.srv.limits.Heartbeat) }

// countedWrites is a socket whose written bytes are counted.
type countedWrites struct {
	net.Conn
	ofAll, ofOne *atomic.Int64
}

func (w countedWrites) Write(p []byte) (int, error) {
	n, err := w.Conn.Write(p)
	w.ofAll.Add(int64(n))
	w.ofOne.Add(int64(n))
	return n, err
}

// retryEvery is how often a commit is tried again while the disk is full or the majority is missing.
const retryEvery = 100 * time.Millisecond

// cut ends the connection without a word. Any goroutine may call it.
func (c *connection) cut() {
	c.giveUp()
	c.sock.Close()
	go c.watchMajority()
}

// watchMajority cancels c.waits when the majority is lost, so that the end of the connection does
// not wait for unknown outcomes.
func (c *connection) watchMajority() {
	t := time.NewTicker(retryEvery)
	defer t.Stop()
	for c.srv.o.Store.Available() == nil {
		select {
		case <-t.C:
		case <-c.waits.Done():
			return
		}
	}
	c.endWaits()
}

// giveUp ends all waiting for room on the disk, or for a majority of the cluster.
func (c *connection) giveUp() { c.goneOne.Do(func() { close(c.gone) }) }

func (c *connection) isGone() bool {
	select {
	case <-c.gone:
		return true
	default:
		return false
	}
}

// pause waits, and reports false if the connection is given up meanwhile.
func (c *connection) pause(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-c.gone:
		return false
	}
}

// charge counts bytes against the user's quota. The reader pauses before the next frame.
func (c *connection) charge(kind quota.Kind, bytes int) {
	if c.meter.Charge(kind, float64(bytes)) {
		c.overQuota = append(c.overQuota, kind)
	}
}

// awaitQuota waits until what was charged fits the quota.
func (c *connection) awaitQuota() error {
	for pause := c.meter.Pause(c.overQuota...); pause > 0; pause = c.meter.Pause(c.overQuota...) {
		if !c.pause(min(pause, quota.Step)) {
			return net.ErrClosed
		}
		c.noteAlive()
		if err := c.runEvents(); err != nil {
			return err
		}
	}
	c.overQuota = c.overQuota[:0]
	return nil
}

// A pulse beats at most and at least so often, whatever idle timeout the client has.
const pulseMin, pulseMax = 25 * time.Millisecond, 30 * time.Second

// pulse sends empty frames, frees unused memory, and notices a lost client while the reader waits.
type pulse struct {
	c       *connection
	every   time.Duration
	mu      sync.Mutex
	timer   *time.Timer
	stopped bool
}

// newPulse starts a pulse for a client with this idle timeout, which is 0 if it has none.
func newPulse(c *connection, idle time.Duration) *pulse {
	p := &pulse{c: c, every: pulseMax}
	if idle > 0 {
		p.every = min(max(idle/2, pulseMin), pulseMax)
	}
	p.mu.Lock()
	p.timer = time.AfterFunc(p.every, p.beat)
	p.mu.Unlock()
	return p
}

func (p *pulse) beat() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped {
		return
	}
	out := p.c.out
	if out.Err() != nil {
		p.c.cut()
		return
	}
	if out.Waiting() == 0 {
		out.End(wire.AppendFrame(out.Begin(), 0, nil))
	}
	p.c.publisher.rest()
	p.timer.Reset(p.every)
}

// stop ends a pulse, which may be nil. No frame is written when it has returned.
func (p *pulse) stop() {
	if p == nil {
		return
	}
	p.mu.Lock()
	p.stopped = true
	p.timer.Stop()
	p.mu.Unlock()
}
