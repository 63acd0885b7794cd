package client

import (
	"context"
	"errors"
	"testing"

	amqp10 "github.com/Azure/go-amqp"
)

// ErrNoRight stands for each protocol's own refusal.
var ErrNoRight = errors.New("refused for lack of a right")

// DialAMQP10 opens a connection of AMQP 1.0 with a session, whose beginning shows that the broker
// has admitted the client.
func DialAMQP10(t *testing.T, address string, o *amqp10.ConnOptions) (*amqp10.Conn, *amqp10.Session, error) {
	ctx, cancel := context.WithTimeout(t.Context(), Patience)
	defer cancel()
	conn, err := amqp10.Dial(ctx, address, o)
	if err != nil {
		return nil, nil, err
	}
	t.Cleanup(func() { conn.Close() })
	s, err := conn.NewSession(ctx, nil)
	return conn, s, err
}

// SendAMQP10 sends a message on a new link. The error is ErrNoRight if a right is missing.
func SendAMQP10(ctx context.Context, s *amqp10.Session, address string, body []byte) error {
	l, err := s.NewSender(ctx, address, nil)
	if err == nil {
		err = l.Send(ctx, amqp10.NewMessage(body), nil)
	}
	return OrNoRight10(err)
}

// OrNoRight10 turns the refusal of AMQP 1.0 into ErrNoRight, and leaves other errors as they are.
func OrNoRight10(err error) error {
	if e, ok := errors.AsType[*amqp10.Error](err); ok && e.Condition == amqp10.ErrCondUnauthorizedAccess {
		return ErrNoRight
	}
	return err
}
