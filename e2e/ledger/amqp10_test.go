package ledger

import (
	"context"
	"errors"

	amqp10 "github.com/Azure/go-amqp"
)

// onSession runs f on a connection of AMQP 1.0. Ending the session waits for its outcomes.
func (g *stage) onSession(f func(*amqp10.Session) error) error {
	conn, err := amqp10.Dial(g.ctx, "amqp://"+g.broker.AMQP, &amqp10.ConnOptions{SASLType: amqp10.SASLTypeAnonymous()})
	if err != nil {
		return err
	}
	defer conn.Close()
	s, err := conn.NewSession(g.ctx, nil)
	if err != nil {
		return err
	}
	return errors.Join(f(s), s.Close(g.ctx))
}

// send10 sends text messages through AMQP 1.0, and waits until each is accepted.
func (s *subject) send10(st step) error {
	ms := s.number(st.n)
	s.say("AMQP 1.0: send %v with priority %d", ms, st.priority)
	s.confirm(ms)
	return s.onSession(func(session *amqp10.Session) error {
		l, err := session.NewSender(s.ctx, "/queues/"+s.name, nil)
		for i := 0; i < len(ms) && err == nil; i++ {
			header := &amqp10.MessageHeader{Durable: true, Priority: st.priority}
			err = l.Send(s.ctx, &amqp10.Message{Header: header, Value: string(s.body(ms[i]))}, nil)
		}
		return err
	})
}

// receive10 accepts some messages through AMQP 1.0, and leaves with those that it has prefetched.
func (s *subject) receive10(st step) error {
	if s.moved {
		return nil
	}
	n := min(st.n, s.takeable())
	s.say("AMQP 1.0: receive with credit 2, accept %d, and end the session", n)
	return s.onSession(func(session *amqp10.Session) error {
		l, err := session.NewReceiver(s.ctx, "/queues/"+s.name, &amqp10.ReceiverOptions{Credit: 2})
		for ; err == nil && n > 0; n-- {
			ctx, cancel := context.WithTimeout(s.ctx, s.patience)
			var m *amqp10.Message
			m, err = l.Receive(ctx, nil)
			if cancel(); errors.Is(err, context.DeadlineExceeded) {
				return s.missing()
			} else if err != nil {
				return err
			}
			body := m.GetData()
			if text, ok := m.Value.(string); ok {
				body = []byte(text)
			}
			err = errors.Join(s.handOut(body, true), l.AcceptMessage(s.ctx, m))
		}
		return err
	})
}
