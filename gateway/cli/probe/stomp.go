package probe

import (
	"context"
	"net"
	"time"

	"github.com/polylog-broker/polylog/gateway/cli/stompclient"
	"github.com/polylog-broker/polylog/protocols/stomp/wire"
)

// stompClient is the probe's STOMP client. It would compete with the AMQP consumer, so it
// subscribes after that consumer has left.
type stompClient struct {
	conn         *stompclient.Conn
	socket       net.Conn
	destination  string
	isSubscribed bool
}

func (b *Broker) connectSTOMP(ctx context.Context, queue string) (client, error) {
	socket, err := b.dial(ctx, b.STOMP)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { socket.SetDeadline(time.Now()) }) // the next read reports a failure
	c := &stompClient{socket: socket, destination: "/amq/queue/" + queue}
	if c.conn, err = stompclient.Open(socket, b.User, b.Password, b.Vhost); err != nil {
		socket.Close()
		return nil, err
	}
	return c, nil
}

func (c *stompClient) send(_ context.Context, body string) error {
	err := c.conn.Write(wire.Send, []byte(body), "destination", c.destination, "persistent", "true", "receipt", "sent")
	if err == nil {
		_, err = c.conn.Next()
	}
	return err
}

func (c *stompClient) receive(context.Context) ([]string, error) {
	if !c.isSubscribed {
		c.isSubscribed = true
		if err := c.conn.Write(wire.Subscribe, nil, "id", "0", "destination", c.destination, "ack", "client"); err != nil {
			return nil, err
		}
	}
	f, err := c.conn.Next()
	if err != nil {
		return nil, err
	}
	return []string{string(f.Body)}, nil
}

func (c *stompClient) close() error {
	c.socket.Close() // the broker may have closed it
	return nil
}
