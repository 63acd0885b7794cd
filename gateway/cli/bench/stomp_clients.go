package bench

import (
	"context"
	"fmt"
	"strconv"

	"github.com/polylog-broker/polylog/gateway/cli/stompclient"
	"github.com/polylog-broker/polylog/protocols/stomp/wire"
)

// stompSender writes in one goroutine, and reads receipts in another.
type stompSender struct {
	*stompConnection
	destination string
	window      *window
	backlog     *backlog
}

func (s *stomp) producer(ctx context.Context, r *round, index int) (client, error) {
	c, err := s.dial(ctx, r, s.nodes[producersNode(index, len(s.nodes))], index)
	if err != nil {
		return nil, err
	}
	p := &stompSender{c, s.destination(r, "/amq/queue/", index), newWindow(r.load.Window), &s.backlogs[index]}
	c.idle = func() error { p.window.advance(); return nil }
	return p, nil
}

func (p *stompSender) run(ctx context.Context) error {
	defer p.r.measured(&p.r.confirm, &p.latency)
	return p.window.publish(ctx, p, p.r.load.Patience, p.disconnect)
}

func (p *stompSender) write(ctx context.Context) error {
	pace, body := p.r.pace(p.index), noise(p.r.load.Size)
	var out []byte
	for {
		capacity := min(p.window.capacity(ctx), p.backlog.capacity(ctx, pace.sent, p.r.load.Patience), max(writeBytes/len(body), 1))
		if capacity == 0 {
			return nil
		}
		n, at := pace.next(capacity)
		if n == 0 {
			return nil
		}
		out = out[:0]
		for range n {
			s := pace.stamp(at)
			s.put(body)
			p.window.send(s.at)
			out = stompclient.Append(out, wire.Send, body, "destination", p.destination, "persistent", "true", "receipt", strconv.FormatUint(s.number, 10))
		}
		p.r.sent(p.index, pace.sent)
		if _, err := p.Write(out); err != nil {
			return err
		}
	}
}

func (p *stompSender) read() error {
	for {
		f, err := p.frames.Next()
		if err != nil {
			return err
		}
		id := f.Text("receipt-id")
		if id == lastReceipt {
			return nil
		}
		number, err := strconv.ParseUint(id, 10, 64)
		at, isOpen := p.window.settle(number)
		if err != nil || !isOpen {
			return fmt.Errorf("the broker sent %s for the unused receipt %q", f.Command, id)
		}
		p.latency.Add(p.heard - at)
		p.r.ledgers[p.index].confirmed.add(number)
		p.r.settled(&p.r.confirmed, 1, p.heard)
	}
}

func (p *stompSender) finish(context.Context) error { return nil }

// stompSubscriber acknowledges all that it has read from a queue before it reads more.
type stompSubscriber struct {
	*stompConnection
	backlogs []backlog
	done     chan error // receives the result of run

	received int    // messages received since the last report
	ack      string // ack id of the last received message
}

func (s *stomp) consumer(ctx context.Context, r *round, index int) (client, error) {
	c, err := s.dial(ctx, r, s.nodes[consumersNode(index, len(s.nodes))], index)
	if err != nil {
		return nil, err
	}
	headers := []string{"id", "0", "receipt", "0", "destination", s.destination(r, "/queue/", index)}
	if !r.load.Broadcast {
		headers = append(headers, "ack", "client", "prefetch-count", strconv.Itoa(s.Prefetch), "durable", "true", "auto-delete", "true")
	}
	if err = c.frames.Write(wire.Subscribe, nil, headers...); err == nil {
		_, err = c.frames.Next()
	}
	if err != nil {
		c.close()
		return nil, err
	}
	sub := &stompSubscriber{stompConnection: c, backlogs: s.backlogs, done: make(chan error, 1)}
	c.idle = sub.report
	return sub, nil
}

func (s *stompSubscriber) run(context.Context) error {
	err := s.read()
	s.r.measured(&s.r.arrive, &s.latency)
	s.done <- err
	return err
}

func (s *stompSubscriber) read() error {
	for {
		f, err := s.frames.Next()
		if err != nil || f.Command == wire.Receipt {
			return err
		}
		again, _ := f.Get("redelivered")
		if stamp, fresh := s.r.arrivedIn(s.index, f.Body, string(again) == "true", s.heard, &s.latency); fresh && s.r.load.Broadcast {
			s.backlogs[stamp.producer].delivered()
		}
		s.received, s.ack = s.received+1, f.Text("ack")
	}
}

// report acknowledges, and then adds the counts to the round's, so that no ACK follows finish.
func (s *stompSubscriber) report() (err error) {
	if s.received == 0 {
		return nil
	}
	if s.ack != "" {
		err = s.frames.Write(wire.Ack, nil, "id", s.ack)
		s.r.acknowledged.Add(int64(s.received))
	}
	s.r.received(s.received, s.heard)
	s.received = 0
	return err
}

func (s *stompSubscriber) finish(context.Context) error {
	if err := s.disconnect(); err != nil {
		return err
	}
	return <-s.done // the deadline of the DISCONNECT bounds the wait
}
