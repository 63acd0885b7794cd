package links

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim/polylog"
)

var must, await = client.Must, client.Await

func TestMain(m *testing.M) { polylog.All(m, nil) }

// site is a broker of any make, as an application and an operator reach it.
type site struct {
	t          *testing.T
	b          *harness.Broker // nil unless it is a Polylog
	amqp, http string
	conn       *amqp.Connection
}

// start starts a Polylog that may dial some addresses.
func start(t *testing.T, remotes ...string) *site {
	return siteOf(t, harness.Start(t, harness.Options{Alone: true, Env: harness.AnonymousLocal(remotesEnv(remotes...))}))
}

func remotesEnv(remotes ...string) string {
	return "POLYLOG_REMOTES=[" + strings.Join(remotes, ", ") + "]"
}

func siteOf(t *testing.T, b *harness.Broker) *site {
	return &site{t: t, b: b, amqp: b.AMQP, http: b.HTTP}
}

func (s *site) uri() string { return "amqp://guest:guest@" + s.amqp }

func (s *site) connection() *amqp.Connection {
	if s.conn == nil || s.conn.IsClosed() {
		conn, err := client.ConnectAMQP(s.amqp)
		must(s.t, err)
		s.t.Cleanup(func() { conn.Close() })
		s.conn = conn
	}
	return s.conn
}

func (s *site) channel() *amqp.Channel { return client.OpenChannel(s.t, s.connection()) }

func (s *site) api(request, body string) string {
	s.t.Helper()
	return admin.CallAPI(s.t, s.http, request, body)
}

// as sends a request as a user whose password is guest, and checks the answer.
func (s *site) as(user string, status int, request, body string, texts ...string) string {
	s.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequestWithContext(s.t.Context(), method, "http://"+user+":guest@"+s.http+"/api/"+path, strings.NewReader(body))
	must(s.t, err)
	res, err := http.DefaultClient.Do(req)
	must(s.t, err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	must(s.t, err)
	if err := client.ExpectText(string(text), texts...); err != nil || res.StatusCode != status {
		s.t.Fatalf("%s: %d %s (%v)", request, res.StatusCode, text, err)
	}
	return string(text)
}

// put stores a parameter of the default vhost.
func (s *site) put(component, name, format string, args ...any) {
	s.t.Helper()
	s.api("PUT parameters/"+component+"/%2F/"+name, `{"value":{`+fmt.Sprintf(format, args...)+`}}`)
}

// shovel stores a shovel whose ends are both in the default vhost.
func (s *site) shovel(name, fields string) {
	s.t.Helper()
	s.put("shovel", name, `"src-uri":"amqp://","dest-uri":"amqp://",%s`, fields)
}

func (s *site) awaitLinks(texts ...string) {
	s.t.Helper()
	s.awaitAPI("polylog/links", texts...)
}

func (s *site) awaitAPI(path string, texts ...string) {
	s.t.Helper()
	await(s.t, path, func() error { return client.ExpectText(s.api("GET "+path, ``), texts...) })
}

func (s *site) awaitLog(texts ...string) {
	s.t.Helper()
	await(s.t, "the log", func() error { return client.ExpectText(strings.ReplaceAll(s.b.Log(), `\"`, `"`), texts...) })
}

// awaitCount waits until the list of links has a text n times.
func (s *site) awaitCount(text string, n int) {
	s.t.Helper()
	await(s.t, "the links", func() error {
		if list := s.api("GET polylog/links", ``); strings.Count(list, text) != n {
			return fmt.Errorf("%s is not %d times in %s", text, n, list)
		}
		return nil
	})
}

func (s *site) declare(name string, arguments amqp.Table) {
	client.Declare(s.t, s.channel(), name, arguments)
}

func (s *site) send(queue string, bodies ...string) {
	client.PublishConfirmed(s.t, s.connection(), queue, bodies...)
}

func (s *site) publish(exchange, key string, m amqp.Publishing) {
	s.t.Helper()
	ch := s.channel()
	defer ch.Close()
	must(s.t, ch.Confirm(false))
	confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, m)
	if must(s.t, err); !confirm.Wait() {
		s.t.Fatal("a message was refused")
	}
}

func text(body string) amqp.Publishing { return amqp.Publishing{Body: []byte(body)} }

// take consumes exactly these messages from a queue, in their order.
func (s *site) take(queue string, want ...string) (all []amqp.Delivery) {
	s.t.Helper()
	ch := s.channel()
	defer ch.Close()
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	must(s.t, err)
	var got []string
	for range want {
		d := client.Next(s.t, deliveries)
		must(s.t, d.Ack(false))
		all, got = append(all, d), append(got, string(d.Body))
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("%s has %.300q, and should have %.300q", queue, got, want)
	}
	return all
}

func (s *site) awaitReady(queue string, n int) {
	s.t.Helper()
	await(s.t, "the length of "+queue, func() error {
		ch := s.channel()
		defer ch.Close()
		q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
		if err == nil && q.Messages != n {
			return fmt.Errorf("it has %d messages, and should have %d", q.Messages, n)
		}
		return err
	})
}
