package server

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sr"
	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/transport/certs"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// issuer is an authority in a directory of its own, with a certificate for the broker.
type issuer struct {
	t   *testing.T
	dir string
	*certs.Authority
}

func inAMonth() time.Time { return time.Now().AddDate(0, 0, 30) }

func newIssuer(t *testing.T) *issuer {
	t.Helper()
	i := &issuer{t: t, dir: t.TempDir()}
	i.save("ca")(certs.NewAuthority(inAMonth()))
	var err error
	if i.Authority, err = certs.OpenAuthority(i.path("ca")); err != nil {
		t.Fatal(err)
	}
	i.save("server")(i.IssueServer([]string{"localhost", "127.0.0.1"}, inAMonth()))
	return i
}

func (i *issuer) path(name string) string { return filepath.Join(i.dir, name) }

func (i *issuer) save(stem string) func(certs.Pair, error) {
	return func(p certs.Pair, err error) {
		if err == nil {
			err = p.Save(i.path(stem))
		}
		if err != nil {
			i.t.Fatal(err)
		}
	}
}

// settings turns on every TLS listener.
func (i *issuer) settings(more settings) settings {
	s := settings{"tls.cert": i.path("server.pem"), "tls.key": i.path("server.key"), "tls.client_ca": i.path("ca.pem")}
	for _, protocol := range []string{"amqp", "kafka", "mqtt", "websocket", "http"} {
		s[protocol+".listen_tls"] = "127.0.0.1:0"
	}
	maps.Copy(s, more)
	return s
}

// trusting returns the configuration of a client without a certificate.
func (i *issuer) trusting() *tls.Config {
	pool, err := certs.ReadAuthorities(certs.File{Path: i.path("ca.pem")})
	if err != nil {
		i.t.Fatal(err)
	}
	return &tls.Config{RootCAs: pool}
}

// presenting returns the configuration of a client that shows a certificate, whoever signed it.
func (i *issuer) presenting(p certs.Pair, err error) *tls.Config {
	if err != nil {
		i.t.Fatal(err)
	}
	c := i.trusting()
	c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		pair, err := tls.X509KeyPair(p.Cert, p.Key)
		return &pair, err
	}
	return c
}

func (b *broker) openAMQPS(c *tls.Config) error {
	conn, err := amqp.DialTLS("amqps://guest:guest@"+b.Addresses()["amqp_tls"], c)
	if err != nil {
		return err
	}
	return conn.Close()
}

func (b *broker) awaitLogged(text string) {
	b.t.Helper()
	seed.Await(b.t, "the log says "+text, func() bool { return b.logs.FilterMessageSnippet(text).Len() > 0 })
}

func awaitToken(t *testing.T, token paho.Token) {
	t.Helper()
	if !token.WaitTimeout(patience) || token.Error() != nil {
		t.Fatalf("MQTT: %v", token.Error())
	}
}

func TestEveryProtocolIsServedWithTLSAlone(t *testing.T) {
	t.Parallel()
	i := newIssuer(t)
	b := launch(t, Options{Config: configure(t, i.settings(settings{"amqp.listen": "", "kafka.listen": "", "mqtt.listen": "", "http.listen": ""}))})
	at := b.Addresses()
	if err := b.openAMQPS(i.trusting()); err != nil {
		t.Error(err)
	}
	body, received := bytes.Repeat([]byte("0123456789"), 50_000), make(chan []byte, 2) // many TLS records
	for _, url := range []string{"tls://" + at["mqtt_tls"], "wss://" + at["websocket_tls"]} {
		c := paho.NewClient(paho.NewClientOptions().AddBroker(url).SetTLSConfig(i.trusting()))
		awaitToken(t, c.Connect())
		defer c.Disconnect(0)
		awaitToken(t, c.Subscribe("secret/#", 1, func(_ paho.Client, m paho.Message) { received <- m.Payload() }))
		if strings.HasPrefix(url, "wss") {
			awaitToken(t, c.Publish("secret/a", 1, false, body))
		}
	}
	seed.Await(t, "both subscribers have the message", func() bool { return len(received) == 2 })
	if first, second := <-received, <-received; !bytes.Equal(first, body) || !bytes.Equal(second, body) {
		t.Error("the message has changed")
	}
	consumer, err := kgo.NewClient(kgo.SeedBrokers(at["kafka_tls"]), kgo.DialTLSConfig(i.trusting()), kgo.ConsumeTopics("secret"))
	if err != nil {
		t.Fatal(err)
	}
	defer consumer.Close()
	if records := consumer.PollFetches(t.Context()).Records(); len(records) != 1 || !bytes.Equal(records[0].Value, body) {
		t.Errorf("Kafka read %d records, or another body", len(records))
	}
	web := http.Client{Transport: &http.Transport{TLSClientConfig: i.trusting(), DisableKeepAlives: true}}
	res, err := web.Get("https://" + at["http_tls"] + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	for _, want := range []string{`polylog_tls_expiry_days{setting="tls.cert"} (29|30)\.`, `{setting="tls.client_ca"} (29|30)\.`, `polylog_tls_handshakes_failed_total{protocol="amqp_tls"} 0`} {
		if !regexp.MustCompile(want).Match(text) {
			t.Errorf("/metrics has no %s", want)
		}
	}
}

func TestKafkaClientsWithTLSAreToldTheTLSAddress(t *testing.T) {
	t.Parallel()
	i := newIssuer(t)
	b := launch(t, Options{Config: configure(t, i.settings(settings{
		"kafka.advertise": "plain.invalid:1", "kafka.listen_tls": "SSL://127.0.0.1:0,out://127.0.0.1:0", "kafka.advertise_tls": "out://out.invalid:2",
	}))})
	b.awaitLogged("will refuse the advertised address")
	at := b.Addresses()
	byName := strings.Replace(at["kafka_tls"], "127.0.0.1", "localhost", 1)
	for seed, want := range map[string]string{at["kafka_tls"]: at["kafka_tls"], byName: byName, at["kafka_tls/out"]: "out.invalid:2"} {
		if got := firstBroker(t, kgo.SeedBrokers(seed), kgo.DialTLSConfig(i.trusting())); got != want {
			t.Errorf("%s advertises %s, want %s", seed, got, want)
		}
	}
}

// firstBroker returns the first address in the Metadata of a client's seed.
func firstBroker(t *testing.T, options ...kgo.Opt) string {
	t.Helper()
	client, err := kgo.NewClient(options...)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	resp, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), client.SeedBrokers()[0])
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(resp.Brokers[0].Host, ":", resp.Brokers[0].Port)
}

func TestBadHandshakesAreRefusedWithTheirCause(t *testing.T) {
	t.Parallel()
	i, other := newIssuer(t), newIssuer(t)
	b := launch(t, Options{Config: configure(t, i.settings(settings{"tls.require_client_cert": "true"}))})
	for cause, c := range map[string]*tls.Config{
		"didn't provide a certificate":      i.trusting(),
		"has expired":                       i.presenting(i.IssueClient("late", time.Now().Add(-time.Hour))),
		"signed by unknown authority":       i.presenting(other.IssueClient("stranger", inAMonth())),
		"incompatible key usage":            i.presenting(i.IssueServer(nil, inAMonth())),
		"trusts the broker's certificate":   other.trusting(),
		"offered only unsupported versions": {MinVersion: tls.VersionTLS10, MaxVersion: tls.VersionTLS11},
	} {
		if b.openAMQPS(c) == nil {
			t.Errorf("a client is admitted in spite of: %s", cause)
		}
		b.awaitLogged(cause)
	}
	if _, err := amqp.Dial("amqp://" + b.Addresses()["amqp_tls"]); err == nil {
		t.Error("plain text is served on the TLS port")
	}
	b.awaitLogged("plain text to a TLS port")
	if res, err := http.Get("http://" + b.Addresses()["http_tls"]); err != nil || res.Body.Close() != nil || res.StatusCode != http.StatusBadRequest {
		t.Errorf("plain HTTP on the TLS port: %v, %v", res, err)
	}
	if err := b.openAMQPS(i.presenting(i.IssueClient("guest", inAMonth()))); err != nil {
		t.Errorf("a good client after the bad ones: %v", err)
	}
}

func TestSlowHandshakeHoldsUpNobody(t *testing.T) {
	t.Parallel()
	i := newIssuer(t)
	silent := func(timeout string) *broker {
		b := launch(t, Options{Config: configure(t, i.settings(settings{"tls.handshake_timeout": timeout}))})
		conn, err := net.Dial("tcp", b.Addresses()["amqp_tls"])
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return b
	}
	silent("100ms").awaitLogged("did not complete the handshake within 100ms")
	b := silent("10m")
	if err := b.openAMQPS(i.trusting()); err != nil {
		t.Error(err)
	}
	if err := b.end(); err != nil || b.logs.FilterMessageSnippet("did not close").Len() > 0 {
		t.Errorf("the handshake held up the shutdown (%v)", err)
	}
}

func TestNewFilesServeNewConnections(t *testing.T) {
	t.Parallel()
	old, next := newIssuer(t), newIssuer(t)
	b := launch(t, Options{Config: configure(t, old.settings(nil))})
	trustingOld := old.trusting()
	conn, err := amqp.DialTLS("amqps://guest:guest@"+b.Addresses()["amqp_tls"], trustingOld)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	withdrawn := next.presenting(old.IssueClient("guest", inAMonth()))
	for _, name := range []string{"ca.pem", "server.pem", "server.key"} {
		if err := os.Rename(next.path(name), old.path(name)); err != nil {
			t.Fatal(err)
		}
	}
	seed.Await(t, "the new certificate is served", func() bool { return b.openAMQPS(old.trusting()) == nil })
	if b.openAMQPS(withdrawn) == nil {
		t.Error("a certificate of the replaced authority is accepted")
	}
	if _, err := conn.Channel(); err != nil {
		t.Errorf("the earlier connection: %v", err)
	}
}

func TestStartIsRefusedWithAnExpiredCertificate(t *testing.T) {
	t.Parallel()
	i := newIssuer(t)
	i.save("server")(i.IssueServer(nil, time.Now().Add(-time.Hour)))
	c := configure(t, i.settings(nil))
	if _, err := New(t.Context(), Options{Config: c, Log: zap.NewNop()}); err == nil || !regexp.MustCompile(`^tls.cert: .* expired at`).MatchString(err.Error()) {
		t.Errorf("the start: %v", err)
	}
}

func TestRegistryServesHTTPS(t *testing.T) {
	t.Parallel()
	i := newIssuer(t)
	b := registryBroker{launch(t, Options{Config: configure(t, i.settings(settings{"schemas.listen_tls": "127.0.0.1:0"}))})}
	c, err := sr.NewClient(sr.URLs("https://"+b.Addresses()["schemas_tls"]), sr.DialTLSConfig(i.trusting()), sr.BasicAuth("guest", "guest"))
	b.must(err)
	if stored := b.register(c, "money", moneyProto); stored.Version != 1 {
		t.Errorf("the registry answers %+v", stored)
	}
}
