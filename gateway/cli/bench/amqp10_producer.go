package bench

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"sync/atomic"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// These are the descriptors of the sections in the driver's messages.
const sectionHeader, sectionData = 0x70, 0x75

// producer10 sends unsettled messages: one goroutine writes, another one reads outcomes and flows.
type producer10 struct {
	r       *round
	index   int
	l       *link10
	window  *window
	message []byte // the encoded message; the stamp overwrites the start of its body

	// The broker accepts messages numbered below creditEnd, in frames numbered below windowEnd.
	creditEnd, windowEnd atomic.Uint32
	flowed               chan struct{} // signalled when creditEnd or windowEnd changes
	frames               uint32        // number of frames written
	out                  []byte
}

func (a *AMQP10) producer(ctx context.Context, r *round, index int) (client, error) {
	l, err := a.dial10(ctx, r, producersNode(index, len(a.nodes)), &wire.Attach{
		Source: &wire.Source{}, Target: &wire.Target{Terminus: a.terminus(r, index%r.load.Queues)}, InitialDeliveryCount: wire.Some(0),
	})
	if err != nil {
		return nil, err
	}
	m, mark := amqptype.Begin(amqptype.AppendDescriptor(nil, sectionHeader))
	m = amqptype.EndList(amqptype.AppendBool(m, !a.Transient), mark)
	m = amqptype.AppendBinary(amqptype.AppendDescriptor(m, sectionData), noise(r.load.Size))
	p := &producer10{r: r, index: index, l: l, window: newWindow(r.load.Window), message: m, flowed: make(chan struct{}, 1)}
	p.windowEnd.Store(l.begin.IncomingWindow)
	return p, nil
}

func (p *producer10) ready(context.Context) error { return nil }

func (p *producer10) run(ctx context.Context) error {
	read := make(chan error, 1)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer cancel() // the writer will get no more credit or outcomes
		read <- p.read()
	}()
	err := p.write(ctx)
	if err == nil && p.window.drain(ctx, p.r.load.Patience) {
		_, err = p.l.conn.Write(wire.AppendFrame(nil, 0, &wire.Close{}))
	} else {
		p.l.conn.Close()
	}
	if readErr := <-read; readErr != nil && !errors.Is(readErr, net.ErrClosed) {
		return readErr // the read error explains why a write failed
	}
	return err
}

// await waits until a limit exceeds a count, and returns the difference. It returns 0 if the broker
// does not raise the limit within Load.Patience.
func (p *producer10) await(ctx context.Context, limit *atomic.Uint32, count uint32) int {
	for {
		if n := int32(limit.Load() - count); n > 0 {
			return int(n)
		}
		patience, cancel := context.WithTimeout(ctx, p.r.load.Patience)
		select {
		case <-p.flowed:
			cancel()
		case <-patience.Done():
			cancel()
			return 0
		}
	}
}

func (p *producer10) write(ctx context.Context) error {
	pace := p.r.pace(p.index)
	burst := max(writeBytes/(len(p.message)+wire.TransferMax), 1)
	for {
		capacity := min(p.window.capacity(ctx), p.await(ctx, &p.creditEnd, uint32(pace.sent)), burst)
		if capacity == 0 {
			return nil
		}
		n, at := pace.next(capacity)
		if n == 0 {
			return nil
		}
		for range n {
			s := pace.stamp(at)
			s.put(p.message[len(p.message)-p.r.load.Size:])
			p.window.send(s.at)
			if err := p.transfer(ctx, uint32(s.number)); err != nil {
				return err
			}
		}
		if err := p.flush(pace.sent); err != nil {
			return err
		}
	}
}

// transfer appends the message's frames. It writes them early if the session's window is used up.
func (p *producer10) transfer(ctx context.Context, id uint32) error {
	var tag [4]byte
	binary.BigEndian.PutUint32(tag[:], id)
	for rest := p.message; len(rest) > 0; p.frames++ {
		if int32(p.windowEnd.Load()-p.frames) <= 0 {
			if err := p.flush(p.window.sent.Load()); err != nil {
				return err
			}
			if p.await(ctx, &p.windowEnd, p.frames) == 0 {
				return errors.New("the broker keeps the session's window closed")
			}
		}
		n := min(len(rest), p.l.frameMax-wire.FrameHeaderSize-wire.TransferMax)
		t := wire.Transfer{DeliveryID: wire.Some(id), DeliveryTag: tag[:], MessageFormat: wire.Some(0), More: n < len(rest)}
		b, mark := wire.BeginFrame(p.out, wire.FrameAMQP, 0)
		p.out, rest = wire.EndFrame(append(t.AppendTo(b), rest[:n]...), mark, 0), rest[n:]
	}
	return nil
}

func (p *producer10) flush(sent uint64) error {
	p.r.sent(p.index, sent)
	_, err := p.l.conn.Write(p.out)
	p.out = p.out[:0]
	return err
}

// read processes flows and outcomes until the connection ends.
func (p *producer10) read() error {
	var latency Histogram
	defer func() { p.r.measured(&p.r.confirm, &latency) }()
	for {
		f, _, err := p.l.next()
		if err != nil {
			return err
		}
		switch f := f.(type) {
		case *wire.Flow:
			p.windowEnd.Store(f.NextIncomingID.Value + min(f.IncomingWindow, endlessWindow))
			if f.LinkCredit.Set {
				p.creditEnd.Store(f.DeliveryCount.Value + min(f.LinkCredit.Value, endlessWindow))
			}
			select {
			case p.flowed <- struct{}{}:
			default:
			}
		case *wire.Disposition:
			if err := p.settle(f, &latency); err != nil {
				return err
			}
		case *wire.Close:
			return nil
		default:
			return fmt.Errorf("the broker sent %T to a producer", f)
		}
	}
}

func (p *producer10) settle(d *wire.Disposition, latency *Histogram) error {
	sent := p.window.sent.Load()
	first := sent - uint64(uint32(sent)-d.First)
	last := first + uint64(d.Last-d.First)
	if first >= sent || last >= sent {
		return fmt.Errorf("the broker settled the deliveries %d to %d, but only %d were sent", d.First, d.Last, sent)
	}
	counter, n := &p.r.refused, 0
	if d.State.Kind == wire.Accepted {
		counter = &p.r.confirmed
	}
	for i := first; i <= last; i++ {
		at, ok := p.window.settle(i)
		if !ok {
			continue
		}
		n++
		if d.State.Kind == wire.Accepted {
			latency.Add(p.l.heard - at)
			p.r.ledgers[p.index].confirmed.add(i)
		}
	}
	p.r.settled(counter, n, p.l.heard)
	p.window.advance()
	return nil
}

func (p *producer10) finish(context.Context) error { return nil }
func (p *producer10) close()                       { p.l.conn.Close() }
