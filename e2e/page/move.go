package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// move is a running import of the vhost "moving". A second Polylog stands for RabbitMQ.
type move struct {
	old   *harness.Broker
	kill  context.CancelFunc
	ended chan error
}

// startMove returns the AMQP address of the old broker.
func (s *stage) startMove() (any, error) {
	old, err := harness.Launch(harness.Options{Alone: true})
	if err != nil {
		return nil, err
	}
	ctx, kill := context.WithCancel(context.Background())
	for _, b := range []*harness.Broker{old, s.broker} {
		err = errors.Join(err, polylog(ctx, b, "vhost", "add", "moving"),
			polylog(ctx, b, "permission", "set", "guest", ".*", ".*", ".*", "-vhost", "moving"))
	}
	m := &move{old, kill, make(chan error, 1)}
	s.move = m
	go func() { m.ended <- m.run(ctx, s.broker, "-follow", "-both") }()
	return old.AMQP, err
}

func (m *move) run(ctx context.Context, into *harness.Broker, flags ...string) error {
	args := []string{"import", "rabbitmq", m.old.HTTP, "-vhosts", "moving", "-definitions=false"}
	return polylog(ctx, into, append(args, flags...)...)
}

// finishMove needs the clients of the old broker to have left.
func (s *stage) finishMove() error {
	m := s.move
	if m == nil {
		return nil
	}
	s.move = nil
	m.kill()
	return errors.Join(<-m.ended, m.run(context.Background(), s.broker, "-finish"), m.old.Close())
}

// polylog runs a command against a broker. A kill by ctx is no error.
func polylog(ctx context.Context, b *harness.Broker, args ...string) error {
	output, status, err := harness.Command{Args: append(args, "-http", b.HTTP)}.Run(ctx)
	if status > 0 {
		return fmt.Errorf("%q ends with %d: %s", args, status, output)
	}
	return err
}
