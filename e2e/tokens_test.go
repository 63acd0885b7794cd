//go:build !quick

package e2e

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/IBM/sarama"
	paho "github.com/eclipse/paho.mqtt.golang"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// guarded is a broker with TLS that admits the user alice and the tokens of an issuer.
type guarded struct {
	*harness.Broker
	*harness.Issuer
	t *testing.T
}

func startGuarded(t *testing.T) guarded {
	issuer := harness.LaunchIssuer()
	t.Cleanup(issuer.Close)
	env := append(issuer.Env(), "POLYLOG_USERS=[{name: alice, password: x}]", "POLYLOG_KAFKA_ANONYMOUS=none", "POLYLOG_MQTT_ANONYMOUS=none")
	return guarded{harness.Start(t, harness.Options{TLS: true, STOMP: true, Env: env}), issuer, t}
}

// proof is a token, or else the user whose certificate is shown.
type proof struct{ token, certificate string }

func (p proof) Token() (*sarama.AccessToken, error) { return &sarama.AccessToken{Token: p.token}, nil }

func (g guarded) tls(p proof) *tls.Config { return g.Broker.TLS.Config(g.t, p.certificate) }

func (g guarded) amqp(p proof) (*amqp.Connection, error) {
	var login amqp.Authentication = &amqp.PlainAuth{Password: p.token}
	if p.token == "" {
		login = &amqp.ExternalAuth{}
	}
	conn, err := amqp.DialConfig("amqps://"+g.Broker.TLS.AMQP, amqp.Config{TLSClientConfig: g.tls(p), SASL: []amqp.Authentication{login}})
	if err == nil {
		g.t.Cleanup(func() { conn.Close() })
	}
	return conn, err
}

func (g guarded) amqp10(p proof) (*amqp10.Conn, error) {
	login := amqp10.SASLTypePlain("", p.token)
	if p.token == "" {
		login = amqp10.SASLTypeExternal("")
	}
	conn, _, err := client.DialAMQP10(g.t, "amqps://"+g.Broker.TLS.AMQP, &amqp10.ConnOptions{TLSConfig: g.tls(p), SASLType: login})
	return conn, err
}

func (g guarded) mqtt(url string, p proof) (paho.Client, error) {
	o := paho.NewClientOptions().AddBroker(url).SetTLSConfig(g.tls(p)).SetAutoReconnect(false).SetProtocolVersion(4)
	if p.token != "" {
		o.SetUsername("any").SetPassword(p.token)
	}
	client := paho.NewClient(o)
	g.t.Cleanup(func() { client.Disconnect(0) })
	connected := client.Connect()
	connected.Wait()
	return client, connected.Error()
}

func (g guarded) produce(p proof, topic string) error {
	c := sarama.NewConfig()
	c.Net.TLS.Enable, c.Net.TLS.Config, c.Producer.Return.Successes = true, g.tls(p), true
	c.Net.SASL.Enable, c.Net.SASL.Mechanism, c.Net.SASL.TokenProvider = p.token != "", sarama.SASLTypeOAuth, p
	producer, err := sarama.NewSyncProducer([]string{g.Broker.TLS.Kafka}, c)
	if err != nil {
		return err
	}
	defer producer.Close()
	_, _, err = producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder("x")})
	return err
}

func (g guarded) whoami(ctx context.Context, p proof) error {
	return g.call(ctx, p, "GET /api/whoami", "")
}

// call sends "METHOD path" with a token.
func (g guarded) call(ctx context.Context, p proof, request, body string) error {
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequestWithContext(ctx, method, "https://"+g.Broker.TLS.HTTP+path, strings.NewReader(body))
	must(g.t, err)
	req.Header.Set("Authorization", "Bearer "+p.token)
	res, err := (&http.Transport{TLSClientConfig: g.tls(p), DisableKeepAlives: true}).RoundTrip(req)
	must(g.t, err)
	if res.Body.Close(); res.StatusCode >= http.StatusMultipleChoices {
		return errors.New(res.Status)
	}
	return nil
}

func TestAllProtocolsJudgeTokensAndCertificatesAlike(t *testing.T) {
	t.Parallel()
	g := startGuarded(t)
	const scopes = harness.AllScopes + " polylog.tag:management"
	good := g.Token("service", scopes, time.Hour)
	largest := g.Token("service", scopes+" "+strings.Repeat("x", (64<<10-len(good))*3/4-8), time.Hour)
	unsigned := base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + strings.Split(good, ".")[1] + "."
	for _, c := range []struct {
		what string
		proof
		admitted bool
	}{
		{"a token", proof{token: good}, true},
		{"a token of almost 64 KiB", proof{token: largest}, true},
		{"a user's certificate", proof{certificate: "alice"}, true},
		{"alg none", proof{token: unsigned}, false},
		{"another audience", proof{token: g.TokenFor("shop", "service", scopes, time.Hour)}, false},
		{"an expired token", proof{token: g.Token("service", scopes, -time.Second)}, false},
		{"a token that has a user's name and no scopes", proof{token: g.Token("alice", "", time.Hour)}, false},
		{"the certificate of no user", proof{certificate: "bob"}, false},
	} {
		errs := map[string]error{"Kafka": g.produce(c.proof, "t")}
		_, errs["AMQP"] = g.amqp(c.proof)
		if c.token != largest { // go-amqp cannot send a login of that size
			_, errs["AMQP 1.0"] = g.amqp10(c.proof)
		}
		_, errs["MQTT"] = g.mqtt("tls://"+g.Broker.TLS.MQTT, c.proof)
		_, errs["WebSocket"] = g.mqtt("wss://"+g.Broker.TLS.WebSocket, c.proof)
		if c.token != "" {
			errs["HTTP"] = g.whoami(t.Context(), c.proof)
		}
		for protocol, err := range errs {
			if (err == nil) != c.admitted {
				t.Errorf("%s with %s: %v", protocol, c.what, err)
			}
		}
	}
	if strings.Contains(g.Log(), strings.Split(good, ".")[1]) {
		t.Error("the log shows a token")
	}
}

func TestScopesLimitAToken(t *testing.T) {
	t.Parallel()
	g := startGuarded(t)
	p := proof{token: g.Token("service", "polylog.configure:%2F/own-* polylog.write:%2F/own-*", time.Hour)}
	conn, err := g.amqp(p)
	must(t, err)
	for name, allowed := range map[string]bool{"own-1": true, "other": false} {
		_, byAMQP := client.OpenChannel(t, conn).QueueDeclare(name+".queue", true, false, false, false, nil)
		if byKafka := g.produce(p, name); (byAMQP == nil) != allowed || (byKafka == nil) != allowed {
			t.Errorf("%s: AMQP says %v, and Kafka %v", name, byAMQP, byKafka)
		}
	}
}

func TestExpiryClosesAConnectionUnlessItsTokenIsRenewed(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	g := startGuarded(t)
	var expiring, renewed *amqp.Connection
	var expiring10 *amqp10.Conn
	var device paho.Client
	life := 2 * time.Second
	await(t, "logins with a short token", func() error {
		life += time.Second // A busy machine needs a longer one.
		var errs [4]error
		p := proof{token: g.Token("service", harness.AllScopes, life)}
		expiring, errs[0] = g.amqp(p)
		expiring10, errs[3] = g.amqp10(p)
		device, errs[1] = g.mqtt("tls://"+g.Broker.TLS.MQTT, p)
		if renewed, errs[2] = g.amqp(p); errs[2] == nil {
			errs[2] = renewed.UpdateSecret(g.Token("service", harness.AllScopes, time.Hour), "renewal")
		}
		return errors.Join(errs[:]...)
	})
	await(t, "the expiry", func() error {
		if !expiring.IsClosed() || expiring10.Err() == nil || device.IsConnectionOpen() {
			return errors.New("a connection is open")
		}
		return nil
	})
	client.Declare(t, client.OpenChannel(t, renewed), "renewed", nil)
	if renewed.UpdateSecret(g.Token("another", harness.AllScopes, time.Hour), "renewal") == nil {
		t.Error("a renewal has changed the name")
	}
}

// franz-go logs in again on the same connection before the session's lifetime ends (KIP-368).
func TestAKafkaClientRenewsItsTokenWithoutReconnecting(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	g := startGuarded(t)
	var dials, logins atomic.Int64
	var expired atomic.Bool
	client, err := client.NewKafka(g.Broker,
		kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
			dials.Add(1)
			return new(net.Dialer).DialContext(ctx, network, address)
		}),
		kgo.SASL(oauth.Oauth(func(context.Context) (oauth.Auth, error) {
			life := time.Duration(3+logins.Add(1)/4) * time.Second // a busy machine needs a longer one
			if expired.Load() {
				life = -time.Second
			}
			return oauth.Auth{Token: g.Token("service", harness.AllScopes, life)}, nil
		})))
	must(t, err)
	defer client.Close()
	ask := func() error {
		_, err := client.SeedBrokers()[0].Request(t.Context(), kmsg.NewPtrMetadataRequest())
		return err
	}
	await(t, "a second login on one connection", func() error {
		if err := ask(); err != nil || logins.Load() > dials.Load() {
			return err
		}
		return errors.New("each connection has logged in once")
	})
	expired.Store(true)
	await(t, "the refusal of an expired token", func() error {
		if err := ask(); !errors.Is(err, kerr.SaslAuthenticationFailed) {
			return fmt.Errorf("the request's error is %v", err)
		}
		return nil
	})
}

func TestAnOutageOfTheIssuerIsATemporaryFailure(t *testing.T) {
	t.Parallel()
	g := startGuarded(t)
	p := proof{token: g.Token("service", harness.AllScopes+" polylog.tag:management", time.Hour)}
	g.IsDown.Store(true)
	must(t, g.Restart())
	says := func(want string, err error) {
		t.Helper()
		must(t, client.ExpectText(fmt.Sprint(err), want))
	}
	_, err := g.amqp10(p)
	says("0x4", err)
	_, err = g.mqtt("tls://"+g.Broker.TLS.MQTT, p)
	says("server Unavailable", err)
	_, err = client.ConnectSTOMP(g.STOMP, "login:any", "passcode:"+p.token)
	says("Service unavailable", err)
	says("503", g.whoami(t.Context(), p))
	says("503", g.call(t.Context(), p, "POST /topic/list", ""))
	if err := g.produce(p, "t"); err == nil || errors.Is(err, sarama.ErrSASLAuthenticationFailed) {
		t.Errorf("Kafka: %v", err)
	}
	conn, err := amqp.Dial("amqp://alice:x@" + g.AMQP) // this client hides the code of a failed login
	must(t, err)
	says("(541)", conn.UpdateSecret(p.token, "renewal"))

	const problem = `polylog_problems_by_kind{kind="oauth-keys"}`
	admin.AwaitMetric(t, problem, 1, g.Broker)
	g.IsDown.Store(false)
	must(t, g.produce(p, "t"))
	admin.AwaitMetric(t, problem, 0, g.Broker)
}

func TestOnlyAnAdministratorsLinkOutlivesTheToken(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	issuer := harness.LaunchIssuer()
	t.Cleanup(issuer.Close)
	g := guarded{harness.Start(t, harness.Options{TLS: true, Env: issuer.Env()}), issuer, t}
	conn := client.DialAMQP(t, g.Broker)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "target", nil)
	for _, tag := range []string{"administrator", "policymaker"} {
		client.Declare(t, ch, tag, nil)
		p := proof{token: g.Token(tag, harness.AllScopes+" polylog.tag:"+tag, 10*time.Second)}
		must(t, g.call(t.Context(), p, "PUT /api/parameters/shovel/%2F/"+tag,
			`{"value": {"src-uri": "amqp://", "src-queue": "`+tag+`", "dest-uri": "amqp://", "dest-queue": "target"}}`))
	}
	admin.AwaitAPI(t, g.Broker, "polylog/links", "'oauth:policymaker' no longer has permission to create links: the token has expired")
	client.PublishConfirmed(t, conn, "administrator", "late")
	client.AwaitReady(t, ch, "target", 1)
	admin.LoginSays(t, g.Broker, "link list", 0, "oauth:administrator")
}

func TestRolesOfTwoIssuersApplyInEveryProtocol(t *testing.T) {
	t.Parallel()
	staff, pods := harness.LaunchIssuer(), harness.LaunchIssuer()
	t.Cleanup(staff.Close)
	t.Cleanup(pods.Close)
	g := guarded{harness.Start(t, harness.Options{TLS: true, Env: append(staff.Env(),
		fmt.Sprintf(`POLYLOG_OAUTH_ISSUERS=[{issuer: %q, jwks_url: "%[1]s/keys", audience: polylog, name_prefix: "k8s/"}]`, pods.URL),
		`POLYLOG_ROLES={ops: ["tag:management"], k8s/shop: ["configure:*/{sub}", "write:*/{sub}", "configure:*/{sub}{vhost}q"]}`,
	)}), staff, t}
	must(t, g.whoami(t.Context(), proof{token: staff.Token("ann", "ops", time.Hour)}))
	p := proof{token: pods.Token("own", "shop ops", time.Hour)}
	if g.whoami(t.Context(), p) == nil {
		t.Error("a token has the role of another issuer")
	}
	_, err := g.mqtt("tls://"+g.Broker.TLS.MQTT, p)
	must(t, err)
	conn, err := g.amqp(p)
	must(t, err)
	admin.AwaitAPI(t, g.Broker, "connections", `"oauth:k8s/own"`)
	for name, allowed := range map[string]bool{"own": true, "other": false} {
		_, byAMQP := client.OpenChannel(t, conn).QueueDeclare(name+"/q", true, false, false, false, nil)
		if byKafka := g.produce(p, name); (byAMQP == nil) != allowed || (byKafka == nil) != allowed {
			t.Errorf("%s: AMQP says %v, and Kafka %v", name, byAMQP, byKafka)
		}
	}
}

func TestATokenStandsOnlyForAUserWithoutAPassword(t *testing.T) {
	t.Parallel()
	issuer := harness.LaunchIssuer()
	t.Cleanup(issuer.Close)
	g := guarded{harness.Start(t, harness.Options{TLS: true, Env: issuer.Env()}), issuer, t}
	isRefused := func(name string) {
		t.Helper()
		if _, err := g.amqp(proof{token: g.Token(name, "", time.Hour)}); err == nil {
			t.Errorf("a token has the permissions of %s", name)
		}
	}
	admin.CallAPI(t, g.HTTP, "PUT users/app", `{"password_hash": "", "tags": ""}`)
	admin.CallAPI(t, g.HTTP, "PUT permissions/%2F/app", `{"configure": ".*", "write": ".*", "read": ".*"}`)
	isRefused("app")
	for _, node := range g.All() {
		node.Setenv("POLYLOG_OAUTH_LOCAL_USERS", "true")
	}
	must(t, g.Restart())
	isRefused("guest")
	p := proof{token: g.Token("app", "", time.Hour)}
	must(t, g.produce(p, "t"))
	conn, err := g.amqp(p)
	must(t, err)
	closed := conn.NotifyClose(make(chan *amqp.Error, 1))
	admin.CallAPI(t, g.HTTP, "PUT users/app", `{"password": "x", "tags": ""}`)
	client.Arrival(t, closed)
	isRefused("app")
}
