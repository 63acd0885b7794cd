package bench

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// kafkaTLS is the prefix of a Kafka listener's address if the listener uses TLS.
const kafkaTLS = "ssl://"

// dial connects to a node. If secure is set, it uses TLS with the given CAs, or with the system's
// if they are nil.
func (r *round) dial(ctx context.Context, address string, secure bool, trust *x509.CertPool) (net.Conn, error) {
	d := &net.Dialer{Timeout: r.load.Patience}
	if !secure {
		return d.DialContext(ctx, "tcp", address)
	}
	return (&tls.Dialer{NetDialer: d, Config: &tls.Config{RootCAs: trust}}).DialContext(ctx, "tcp", address)
}

func (k *Kafka) usesTLS() bool { return strings.Contains(k.Broker, kafkaTLS) }

func (k *Kafka) connectOpts() []kgo.Opt {
	opts := []kgo.Opt{kgo.SeedBrokers(k.Addresses()...)}
	if k.usesTLS() {
		opts = append(opts, kgo.DialTLSConfig(&tls.Config{RootCAs: k.Trust}))
	}
	return opts
}
