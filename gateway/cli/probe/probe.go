// Package probe is an end-to-end health check for a running broker. It publishes one message per
// protocol to a temporary queue, and reads all of them back over each protocol.
package probe

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"time"
)

const tlsPrefix = "tls://"

// Broker says how to reach a broker. An address is HOST:PORT or tls://HOST:PORT. A protocol other
// than AMQP is skipped if its address is empty.
type Broker struct {
	AMQP, Kafka, MQTT, STOMP string
	User, Password           string
	Vhost                    string         // empty means /, which the logins then do not name
	Trust                    *x509.CertPool // nil means the system's CAs
}

// loginName returns the user name for Kafka and MQTT, where the name also selects the vhost.
func (b *Broker) loginName() string {
	if b.Vhost == "" {
		return b.User
	}
	return b.Vhost + ":" + b.User
}

// client is a connection over one protocol that is subscribed to the queue.
type client interface {
	send(ctx context.Context, body string) error
	receive(ctx context.Context) (bodies []string, err error)
	close() error
}

// Run probes the broker, and writes a line for each protocol that has received all messages.
func (b *Broker) Run(ctx context.Context, out io.Writer) (err error) {
	queue := "polylog-probe-" + strings.ToLower(rand.Text()[:12])
	var names []string
	clients := map[string]client{}
	for _, p := range []struct {
		name, address string
		connect       func(ctx context.Context, queue string) (client, error)
	}{{"AMQP", b.AMQP, b.connectAMQP}, {"Kafka", b.Kafka, b.connectKafka}, {"MQTT", b.MQTT, b.connectMQTT}, {"STOMP", b.STOMP, b.connectSTOMP}} {
		if p.address == "" {
			continue
		}
		c, failure := p.connect(ctx, queue)
		if failure != nil {
			return fmt.Errorf("connecting to %s by %s: %w", p.address, p.name, failure)
		}
		defer func() { err = errors.Join(err, c.close()) }()
		names, clients[p.name] = append(names, p.name), c
	}
	for _, name := range names {
		if err := clients[name].send(ctx, name); err != nil {
			return fmt.Errorf("sending by %s: %w", name, err)
		}
	}
	for _, name := range names {
		if name == "STOMP" {
			if err := clients["AMQP"].(*amqpClient).leave(); err != nil {
				return fmt.Errorf("requeueing the messages by AMQP: %w", err)
			}
		}
		if err := receiveAll(ctx, clients[name], names); err != nil {
			return fmt.Errorf("receiving by %s: %w", name, err)
		}
		fmt.Fprintf(out, "%s received what was sent by %s\n", name, strings.Join(names, ", "))
	}
	return nil
}

func receiveAll(ctx context.Context, c client, senders []string) error {
	missing := map[string]bool{}
	for _, name := range senders {
		missing[name] = true
	}
	for len(missing) > 0 {
		bodies, err := c.receive(ctx)
		if err != nil {
			return fmt.Errorf("no message arrived from %s: %w", strings.Join(slices.Sorted(maps.Keys(missing)), ", "), err)
		}
		for _, body := range bodies {
			delete(missing, body)
		}
	}
	return nil
}

// closeTime is how long a connection outlives the probe's deadline, so that the queue is deleted.
const closeTime = 5 * time.Second

// dial connects to an address. The connection fails soon after the context's deadline.
func (b *Broker) dial(ctx context.Context, address string) (conn net.Conn, err error) {
	if hostPort, secure := strings.CutPrefix(address, tlsPrefix); secure {
		conn, err = (&tls.Dialer{Config: &tls.Config{RootCAs: b.Trust}}).DialContext(ctx, "tcp", hostPort)
	} else {
		conn, err = new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	if err == nil {
		context.AfterFunc(ctx, func() { time.AfterFunc(closeTime, func() { conn.Close() }) })
	}
	return conn, err
}
