package e2e

import (
	"bufio"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// Kafka is off, because it has no login. A port that this test does not know must be one of NATS.
func TestNoPortOfANodeAdmitsAClientWithoutCredentials(t *testing.T) {
	t.Parallel()
	t.Run("TLS", func(t *testing.T) { expectClosedPorts(t, true) })
	t.Run("plaintext", func(t *testing.T) { expectClosedPorts(t, false, harness.PlaintextNodes) })
}

func expectClosedPorts(t *testing.T, encrypted bool, env ...string) {
	t.Parallel()
	b := harness.StartCluster(t, harness.ClusterOptions{Nodes: 2, Env: env, Args: []string{
		"--kafka", "", "--set", "mqtt.anonymous=none", "--set", "users=[{name: alice, password: secret}]",
		"--set", "http.secret=secret",
	}}).Nodes[0]
	addresses, err := b.Listening()
	must(t, err)
	for _, known := range []string{b.AMQP, b.MQTT, b.HTTP, b.Cluster} {
		if !slices.Contains(addresses, known) {
			t.Fatalf("%s is not among the node's ports %v", known, addresses)
		}
	}
	for _, address := range addresses {
		switch address {
		case b.AMQP:
			if _, err := client.ConnectAMQP(address); !errors.Is(err, amqp.ErrCredentials) {
				t.Errorf("AMQP answers guest with %v", err)
			}
		case b.MQTT:
			const connect, notAuthorized = "\x10\x0d\x00\x04MQTT\x04\x02\x00\x00\x00\x01c", "\x20\x02\x00\x05"
			if got, _ := io.ReadAll(sendTo(t, address, connect)); string(got) != notAuthorized {
				t.Errorf("MQTT answers a client without a name with %q", got)
			}
		case b.HTTP:
			for _, request := range []string{"GET /backup", "POST /queue/peek", "DELETE /cluster/n2"} {
				res, err := http.ReadResponse(sendTo(t, address, request+" HTTP/1.0\r\n\r\n"), nil)
				must(t, err)
				if res.StatusCode != http.StatusUnauthorized {
					t.Errorf("%s is answered with %s", request, res.Status)
				}
			}
		case b.Cluster:
			if !encrypted {
				expectNATSRefusal(t, address, "CONNECT {}\r\n")
			} else if got, err := io.ReadAll(sendTo(t, address, "CONNECT {}\r\nPING\r\n")); os.IsTimeout(err) || strings.Contains(string(got), "PONG") {
				t.Errorf("the cluster's port answers plaintext with %q (%v)", got, err)
			}
		default:
			expectNATSRefusal(t, address, "CONNECT {}\r\n")
			expectNATSRefusal(t, address, "SUB > 1\r\n")
			expectNATSRefusal(t, address, `CONNECT {"user":"polylog","pass":"`+harness.ClusterSecret+`"}`+"\r\n")
		}
	}
}

// sendTo sends a text on a new connection, and returns the reader of the answer.
func sendTo(t *testing.T, address, text string) *bufio.Reader {
	t.Helper()
	conn, err := net.DialTimeout("tcp", address, patience)
	must(t, err)
	t.Cleanup(func() { conn.Close() }) // the broker may have closed it
	must(t, conn.SetDeadline(time.Now().Add(patience)))
	_, err = io.WriteString(conn, text)
	must(t, err)
	return bufio.NewReader(conn)
}

func expectNATSRefusal(t *testing.T, address, first string) {
	t.Helper()
	for answer := sendTo(t, address, first+"PING\r\n"); ; {
		line, err := answer.ReadString('\n')
		if strings.HasPrefix(line, "-ERR 'Authorization Violation'") {
			return
		}
		if err != nil || !strings.HasPrefix(line, "INFO ") {
			t.Errorf("%s answers %q with %q (%v)", address, first, line, err)
			return
		}
	}
}
