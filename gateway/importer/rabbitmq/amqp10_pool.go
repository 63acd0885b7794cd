package rabbitmq

import (
	"context"
	"slices"
	"sync"
)

// lenderMax is the number of AMQP 1.0 connections that all queues share.
const lenderMax = 6

// lender is a pool that lends an AMQP 1.0 connection to one queue at a time. Queues cannot use a
// connection concurrently, because RabbitMQ closes it for a message that it cannot convert.
type lender struct {
	*turns
	dial func(ctx context.Context, vhost string) (*amqp10Conn, error)

	mu   sync.Mutex
	idle []*amqp10Conn // least recently used first
	lent int
}

// lend calls use with a connection, and drops the connection if use fails.
func (l *lender) lend(ctx context.Context, vhost string, use func(*amqp10Conn) error) error {
	return l.with(ctx, nil, func() (err error) {
		c := l.take(vhost)
		defer func() { l.put(c) }()
		if c != nil && c.vhost != vhost {
			c.close()
			c = nil
		}
		if c == nil {
			if c, err = l.dial(ctx, vhost); err != nil {
				return err
			}
		}
		if err = use(c); err != nil {
			c.drop()
			c = nil
		}
		return err
	})
}

// take returns an idle connection to the vhost. Otherwise it returns nil, or a connection to
// another vhost that the caller must close first.
func (l *lender) take(vhost string) (c *amqp10Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lent++
	i := slices.IndexFunc(l.idle, func(c *amqp10Conn) bool { return c.vhost == vhost })
	if i < 0 && l.lent+len(l.idle) <= lenderMax {
		return nil
	}
	i = max(i, 0)
	c = l.idle[i]
	l.idle = slices.Delete(l.idle, i, i+1)
	return c
}

// put returns a connection to the pool. The connection is nil if it has failed.
func (l *lender) put(c *amqp10Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lent--
	if c != nil {
		l.idle = append(l.idle, c)
	}
}

// close closes the pool. No connection may be in use.
func (l *lender) close() {
	var closing sync.WaitGroup
	for _, c := range l.idle {
		closing.Go(c.close)
	}
	closing.Wait()
}
