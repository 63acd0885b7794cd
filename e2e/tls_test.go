package e2e

import (
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// A cluster is switched to TLS as docs/operate/tls.md says. Then a node with an empty disk joins
// it.
func TestClusterSwitchesToTLS(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := harness.StartCluster(t, harness.ClusterOptions{TLS: true, Env: []string{"POLYLOG_CLUSTER_TLS=false"}})
	conn, bodies := client.DialAMQP(t, c.Nodes[0]), client.Numbered("m", 10)
	client.Declare(t, client.OpenChannel(t, conn), "kept", nil)
	client.PublishConfirmed(t, conn, "kept", bodies...)
	for _, b := range c.Nodes {
		b.Setenv("POLYLOG_CLUSTER_TLS", "true")
		must(t, b.Stop())
		must(t, b.Begin())
	}
	must(t, c.AwaitReady())
	added, err := c.Add("n4")
	must(t, err)
	added.Setenv("POLYLOG_CLUSTER_TLS", "true")
	must(t, added.Start())
	if n := client.Ready(t, client.OpenChannel(t, client.DialAMQP(t, added)), "kept"); n != len(bodies) {
		t.Errorf("the new node has %d messages, want %d", n, len(bodies))
	}

	for _, user := range []string{"", "alice"} {
		route, err := tls.Dial("tcp", added.Cluster, added.TLS.Config(t, user))
		must(t, err) // With TLS 1.3, the refusal follows the client's part of the handshake.
		if _, err := route.Read(make([]byte, 1)); err == nil {
			t.Errorf("a node talks to a client with the certificate %q", user)
		}
		route.Close()
	}

	client, err := kgo.NewClient(kgo.SeedBrokers(added.TLS.Kafka), kgo.DialTLSConfig(added.TLS.Config(t, "")))
	must(t, err)
	defer client.Close()
	await(t, "all nodes at their TLS addresses", func() error {
		metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), client)
		if err != nil {
			return err
		}
		for _, b := range c.Nodes {
			if !slices.ContainsFunc(metadata.Brokers, func(m kmsg.MetadataResponseBroker) bool {
				return net.JoinHostPort(m.Host, fmt.Sprint(m.Port)) == b.TLS.Kafka
			}) {
				return fmt.Errorf("%s is not among %v", b.TLS.Kafka, metadata.Brokers)
			}
		}
		return nil
	})
}

func TestNodeReachesAnOutsideNATSWithTLS(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterOptions{Nodes: 1, Idle: true, TLS: true, Env: []string{"POLYLOG_CLUSTER_REPLICAS=1", "POLYLOG_CLUSTER_STREAM_BYTES=256MiB"}})
	b := c.Nodes[0]
	secure, err := server.GenTLSConfig(&server.TLSConfigOpts{
		CertFile: filepath.Join(b.TLS.Dir, "server.pem"), KeyFile: filepath.Join(b.TLS.Dir, "server.key"), CaFile: b.TLS.CA, Verify: true,
	})
	must(t, err)
	cert, key, err := b.TLS.ClientFiles("node")
	must(t, err)
	b.Single(true)
	b.Setenv("POLYLOG_CLUSTER_TLS_CERT", cert)
	b.Setenv("POLYLOG_CLUSTER_TLS_KEY", key)
	b.Setenv("POLYLOG_CLUSTER_NATS", admin.StartOutsideNATS(t, secure))
	must(t, c.Start())
}

func TestNodeDoesNotStartWithACertificateOfAnotherAuthority(t *testing.T) {
	t.Parallel()
	b := harness.StartCluster(t, harness.ClusterOptions{Idle: true, TLS: true}).Nodes[0]
	must(t, os.Rename(b.TLS.Dir, b.TLS.Dir+"-other"))
	must(t, b.TLS.Issue())
	b.Setenv("POLYLOG_CLUSTER_TLS_CA", filepath.Join(b.TLS.Dir+"-other", "ca.pem"))
	if err := b.Start(); err == nil || !strings.Contains(b.Log(), "must be a server certificate from cluster.tls_ca") {
		t.Errorf("the start: %v", err)
	}
}

func TestBenchDrivesTLSListeners(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{TLS: true, Alone: true})
	for _, args := range []string{"amqp -url amqps://" + b.TLS.AMQP, "kafka -broker ssl://" + b.TLS.Kafka, "mqtt -url mqtts://" + b.TLS.MQTT} {
		admin.Output(t, append(strings.Fields("bench "+args+" -messages 200"), "-ca", b.TLS.CA)...)
	}
}
