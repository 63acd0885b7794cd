package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"

	amqp10 "github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// attach10 attaches a receiver without credit. A missing right gives client.ErrNoRight.
func attach10(ctx context.Context, s *amqp10.Session, address string) error {
	l, err := s.NewReceiver(ctx, address, &amqp10.ReceiverOptions{Credit: -1})
	if err == nil {
		err = l.Close(ctx)
	}
	return client.OrNoRight10(err)
}

func TestAMQP10ShowsInTheAPIAndTheMetricsAndEndsInOrder(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true})
	conn, s, err := client.DialAMQP10(t, "amqp://"+b.AMQP, &amqp10.ConnOptions{ContainerID: "shop"})
	must(t, err)
	must(t, client.SendAMQP10(t.Context(), s, "orders", nil))
	shows := func(path string, parts ...string) (text string) {
		t.Helper()
		res, err := http.Get("http://guest:guest@" + b.HTTP + "/api/" + path)
		must(t, err)
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		must(t, err)
		for _, part := range parts {
			if !strings.Contains(string(body), part) {
				t.Errorf("%s lacks %s: %s", path, part, body)
			}
		}
		return string(body)
	}
	shows("connections", `"protocol":"AMQP 1-0"`, `"user_provided_name":"shop"`, `"channels":1`)
	_, port, _ := strings.Cut(shows("connections?columns=peer_port"), ":")
	name := "127.0.0.1:" + strings.TrimRight(port, "}]\n") + " -> " + b.AMQP + " (1)"
	shows("channels/"+url.PathEscape(name), `"address":"orders"`, `"role":"sender"`, `"delivery_count":1`)
	for _, metric := range []string{
		`rabbitmq_global_publishers{protocol="amqp10"}`, `rabbitmq_global_messages_received_total{protocol="amqp10"}`,
		`polylog_amqp_connections{version="1.0"}`, "polylog_amqp_links", "polylog_amqp_channels", "polylog_amqp_confirmed_total",
	} {
		await(t, metric, func() error {
			n, err := admin.ReadMetric(b, metric)
			if err == nil && n != 1 {
				err = fmt.Errorf("it is %v", n)
			}
			return err
		})
	}

	must(t, b.Stop())
	<-conn.Done()
	if e, ok := errors.AsType[*amqp10.ConnError](conn.Err()); !ok || e.RemoteErr == nil || e.RemoteErr.Condition != amqp10.ErrCondConnectionForced {
		t.Errorf("the connection ended with %v", conn.Err())
	}

	b.Setenv("POLYLOG_AMQP_V1", "false")
	must(t, b.Start())
	sock, err := net.Dial("tcp", b.AMQP)
	must(t, err)
	defer sock.Close()
	_, err = sock.Write([]byte("AMQP\x03\x01\x00\x00"))
	must(t, err)
	if answer, _ := io.ReadAll(sock); string(answer) != "AMQP\x00\x00\x09\x01" {
		t.Errorf("with amqp.v1 off the answer is %q", answer)
	}
}
