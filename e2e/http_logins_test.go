package e2e

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

const authRecheck = 20 * time.Second

var authPaths = []string{"user", "vhost", "resource", "topic"}

// authService is a service for RabbitMQ's HTTP backend. It knows the password "sesame". It sees a
// request as one line, with the path and the sorted fields.
type authService struct {
	*httptest.Server
	latency time.Duration

	mu    sync.Mutex
	seen  []string
	rules map[string]*regexp.Regexp // the lines that get "deny", "fail", "404", "slow" or "hang"
}

func startAuthService(t testing.TB) *authService {
	if t, isTest := t.(*testing.T); isTest {
		sim.Needed(t)
	}
	s := &authService{rules: map[string]*regexp.Regexp{}}
	s.Server = httptest.NewServer(s)
	t.Cleanup(s.Close)
	return s
}

func (s *authService) env(paths ...string) []string {
	env := []string{"POLYLOG_LOGINS_RECHECK=" + authRecheck.String(), "POLYLOG_LOGINS_TIMEOUT=1s"}
	for _, path := range paths {
		env = append(env, "POLYLOG_LOGINS_HTTP_"+strings.ToUpper(path)+"="+s.URL+"/"+path)
	}
	return append(env, harness.AnonymousLocal()...) // tests publish to external users without a login
}

func (s *authService) set(action, pattern string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rules[action] = regexp.MustCompile(pattern)
}

// take returns the requests since the last call.
func (s *authService) take() (lines []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	lines, s.seen = s.seen, nil
	return lines
}

func (s *authService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	r.ParseForm()
	line, _ := url.QueryUnescape(r.URL.Path + " " + strings.ReplaceAll(r.Form.Encode(), "&", " "))
	matches := map[string]bool{}
	s.mu.Lock()
	s.seen = append(s.seen, line)
	for action, rule := range s.rules {
		matches[action] = rule.MatchString(line)
	}
	s.mu.Unlock()
	time.Sleep(s.latency)
	if matches["slow"] {
		time.Sleep(800 * time.Millisecond)
	}
	switch {
	case matches["hang"]:
		<-r.Context().Done()
	case matches["fail"]:
		w.WriteHeader(http.StatusBadGateway)
	case matches["404"]:
		w.WriteHeader(http.StatusNotFound)
	case matches["deny"], r.Form.Has("password") && r.Form.Get("password") != "sesame":
		io.WriteString(w, "deny")
	case r.URL.Path == "/user":
		io.WriteString(w, "allow policymaker")
	default:
		io.WriteString(w, "allow")
	}
}

func dialAsAnn(t *testing.T, b *harness.Broker) *amqp.Connection {
	conn, err := amqp.Dial("amqp://ann:sesame@" + b.AMQP)
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	return conn
}

// RabbitMQ 4 sends these fields for the same operations. It also asks for write on the MQTT queue.
// Only Polylog asks about "q.#", to decide whether the new queue is open to MQTT, and about "d", to
// decide whether the publish may create that topic.
func TestAnHTTPServiceGetsRabbitMQsFields(t *testing.T) {
	t.Parallel()
	s := startAuthService(t)
	for _, method := range []string{"get", "post"} {
		b := harness.Start(t, harness.Options{Alone: true, Env: append(s.env(authPaths...), "POLYLOG_LOGINS_HTTP_METHOD="+method)})
		conn := dialAsAnn(t, b)
		ch := client.OpenChannel(t, conn)
		client.Declare(t, ch, "q", nil)
		must(t, ch.QueueBind("q", "a.*", "amq.topic", false, nil))
		client.PublishConfirmed(t, conn, "q", "first", "second")
		client.Get(t, ch, "q")
		client.ConnectDevice(t, b, "ann", "cid", "d/+/x.y/#").Send(&paho.Publish{Topic: "d/1.5", QoS: 1})
		const who, variables = " tags=policymaker username=ann ", "variable_map.username=ann variable_map.vhost=/ vhost=/"
		want := []string{
			"/user password=sesame username=ann",
			"/vhost ip=127.0.0.1" + who + "vhost=/",
			"/resource name=amq.topic permission=read resource=exchange" + who + "vhost=/",
			"/topic name=amq.topic permission=read resource=topic routing_key=q.#" + who + variables,
			"/resource name=amq.topic permission=write resource=exchange" + who + "vhost=/",
			"/topic name=amq.topic permission=write resource=topic routing_key=q.#" + who + variables,
			"/resource name=q permission=configure resource=queue" + who + "vhost=/",
			"/resource name=q permission=write resource=queue" + who + "vhost=/",
			"/topic name=amq.topic permission=read resource=topic routing_key=a.*" + who + variables,
			"/resource name=amq.default permission=write resource=exchange" + who + "vhost=/",
			"/resource name=q permission=read resource=queue" + who + "vhost=/",
			"/user client_id=cid password=sesame username=ann vhost=/",
			"/vhost client_id=cid ip=127.0.0.1" + who + "vhost=/",
			"/resource client_id=cid name=amq.topic permission=read resource=exchange" + who + "vhost=/",
			"/topic name=amq.topic permission=read resource=topic routing_key=d.*.x.y.#" + who + "variable_map.client_id=cid " + variables,
			"/resource client_id=cid name=mqtt-subscription-cidqos1 permission=configure resource=queue" + who + "vhost=/",
			"/resource client_id=cid name=mqtt-subscription-cidqos1 permission=read resource=queue" + who + "vhost=/",
			"/resource client_id=cid name=amq.topic permission=write resource=exchange" + who + "vhost=/",
			"/topic name=amq.topic permission=write resource=topic routing_key=d.1.5" + who + "variable_map.client_id=cid " + variables,
			"/resource client_id=cid name=d permission=configure resource=queue" + who + "vhost=/",
		}
		if got := s.take(); !slices.Equal(got, want) {
			t.Errorf("%s:\n%s", method, strings.Join(got, "\n"))
		}
		must(t, b.Stop())
	}
}

func TestAnHTTPServiceDecidesLikeAStoredPermission(t *testing.T) {
	t.Parallel()
	s := startAuthService(t)
	b := harness.Start(t, harness.Options{Env: s.env(authPaths...)})
	admin.LoginSays(t, b, "user add local -tags management", 0)
	for i, denied := range []string{"nothing", "orders", "events", "amq.topic", "amq.default", "(events|amq.default)"} {
		owner := newProbedVhost(t, b, fmt.Sprint("v", i), false)
		s.set("deny", "^/resource .*name="+denied+" |routing_key=(other|#)")
		apiStep("PUT", "permissions/%s/local", fmt.Sprintf(`{"configure":%q,"write":%[1]q,"read":%[1]q}`, "^(?!"+denied+")")).do(owner)
		apiStep("PUT", "topic-permissions/%s/local", `{"exchange":"amq.topic","write":"^(?!other)","read":"^(?!other|#)"}`).do(owner)
		external := newProber(t, b, owner.vhost, "ann", "sesame").probe()
		for action, allowed := range newProber(t, b, owner.vhost, "local", "sesame").probe() {
			if strings.HasSuffix(action, " orders by MQTT") { // a service's devices bypass the queue
				allowed = denied != "amq.topic"
			}
			if external[action] != allowed {
				t.Errorf("without %s, %s: a local user may: %v, an external one: %v", denied, action, allowed, external[action])
			}
		}
	}
}

func TestEveryProtocolTellsAnOutageFromARefusal(t *testing.T) {
	t.Parallel()
	s := startAuthService(t)
	b := harness.Start(t, harness.Options{STOMP: true, Env: s.env(authPaths...)})
	expect := func(user, password string, want map[string]string) {
		t.Helper()
		for protocol, err := range client.LogInEverywhere(t, b, user, password) {
			if (err == nil) != (want == nil) || !strings.Contains(fmt.Sprint(err), want[protocol]) {
				t.Errorf("%s by %s: %v", user, protocol, err)
			}
		}
	}
	refused := map[string]string{"AMQP 1.0": "0x1", "Kafka": "SASL_AUTHENTICATION_FAILED", "MQTT": "bad user", "STOMP": "Access refused", "HTTP": "401"}
	expect("guest", "wrong", refused)
	expect("guest", "guest", nil)
	expect("ann", "", map[string]string{})
	if lines := s.take(); len(lines) > 0 {
		t.Errorf("a local or empty password was sent: %v", lines)
	}
	_, err := client.ConnectSTOMP(b.STOMP, "login:ann", `passcode:a\cb`)
	if lines := s.take(); err == nil || len(lines) != 1 {
		t.Errorf("%v after %v", err, lines)
	}
	expect("ann", "wrong", refused)

	const problem = `polylog_problems_by_kind{kind="login-backend"}`
	for _, c := range [][3]string{{"hang", "user", "0x4"}, {"fail", "vhost", "internal-error"}} {
		s.set(c[0], "^/"+c[1])
		expect(c[0], "sesame", map[string]string{"AMQP 1.0": c[2], "Kafka": "EOF", "MQTT": "Unavailable", "STOMP": "unavailable", "HTTP": "503"})
		admin.AwaitMetric(t, problem, 1, b)
		s.set(c[0], "^$")
		time.Sleep(time.Second)
		expect(c[0], "sesame", nil)
		admin.AwaitMetric(t, problem, 0, b)
	}
	if strings.Contains(b.Log(), "sesame") {
		t.Error("the log shows a password")
	}
}

func TestPermissionsOutlastAnOutageAndEndWhenWithdrawn(t *testing.T) {
	t.Parallel()
	s := startAuthService(t)
	b := harness.Start(t, harness.Options{STOMP: true, Env: s.env(authPaths...)})
	conn, ann := dialAsAnn(t, b), &prober{t: t, b: b, vhost: "%2F", user: "ann", password: "sesame"}
	ch, local := client.OpenChannel(t, conn), client.DialPaho(t, b, "none")
	for _, name := range []string{"from", "to"} {
		client.Declare(t, ch, name, nil)
	}
	apiStep("PUT", "parameters/shovel/%s/s", `{"value":{"src-uri":"amqp://","src-queue":"from","dest-uri":"amqp://","dest-queue":"to"}}`).do(ann)
	deliveries, err := ch.Consume("to", "", true, false, false, false, nil)
	must(t, err)
	cancelled, closed := ch.NotifyCancel(make(chan string, 1)), conn.NotifyClose(make(chan *amqp.Error, 1))
	device := client.ConnectDevice(t, b, "ann", "device", "news/#", "kept/#")
	stomp := client.DialSTOMP(t, b.STOMP, "login:ann", "passcode:sesame")
	must(t, stomp.Subscribe("1", "/topic/news.#"))
	flows := func() {
		t.Helper()
		client.PublishConfirmed(t, conn, "from", "x")
		client.Next(t, deliveries)
		local.Send(&paho.Publish{Topic: "news/1", QoS: 1, Payload: []byte("x")})
		device.ExpectTopic("news/1")
		stomp.Expect(t, "x")
	}
	flows()
	s.take()
	s.set("hang", ".")
	time.Sleep(2 * authRecheck)
	flows()

	s.set("deny", "name=(from|to) |routing_key=news")
	s.set("hang", "^$")
	time.Sleep(authRecheck)
	if len(cancelled) == 0 {
		t.Error("the consumer is still there")
	}
	local.Send(&paho.Publish{Topic: "news/2", QoS: 1})
	local.Send(&paho.Publish{Topic: "kept/1", QoS: 1})
	device.ExpectTopic("kept/1")
	frame, err := stomp.Next()
	must(t, client.ExpectText(fmt.Sprint(frame, err), "refused"))
	admin.AwaitAPI(t, b, "polylog/links", "the authentication service denies it")

	s.set("deny", "^/vhost")
	client.Arrival(t, closed)
	client.Arrival(t, device.Ended)
	if slices.ContainsFunc(s.take(), func(line string) bool { return strings.HasPrefix(line, "/user") }) {
		t.Error("a recheck has repeated a login")
	}
}

func TestAServiceCanForbidSubscriptionsByTheirQueue(t *testing.T) {
	t.Parallel()
	s := startAuthService(t)
	b := harness.Start(t, harness.Options{Env: s.env(authPaths...)})
	ann := &prober{t: t, mqtt: client.ConnectDevice(t, b, "ann", "device", "news").Client}
	s.set("deny", "name=mqtt-subscription-device")
	if ann.subscribes("#") || !ann.publishesByMQTT("other") {
		t.Error("the device must only be able to publish")
	}
	time.Sleep(authRecheck)
	must(t, client.ExpectText(b.Log(), "may no longer read"))
}

func TestNoWillOrPairingOutrunsTheService(t *testing.T) {
	t.Parallel()
	s := startAuthService(t)
	b := harness.Start(t, harness.Options{Env: s.env(authPaths...)})
	local := client.DialPaho(t, b, "wills/#")
	for name, delay := range map[string]uint32{"denied": 150, "allowed": 160} {
		must(t, client.ConnectPaho(t, b, &paho.Connect{
			ClientID: name, Username: "ann", UsernameFlag: true, Password: []byte("sesame"), PasswordFlag: true,
			WillMessage: &paho.WillMessage{Topic: "wills/" + name}, WillProperties: &paho.WillProperties{WillDelayInterval: &delay},
			Properties: &paho.ConnectProperties{SessionExpiryInterval: new(uint32(3600))},
		}).Disconnect(&paho.Disconnect{ReasonCode: packets.DisconnectDisconnectWithWillMessage}))
	}
	s.set("deny", "routing_key=wills.denied")
	time.Sleep(160 * time.Second)
	local.ExpectTopic("wills/allowed")

	password := filepath.Join(t.TempDir(), "password")
	must(t, os.WriteFile(password, []byte("sesame"), 0o600))
	admin.LoginSays(t, b, "exchange pair amq.direct -topic-per key -match ^a -user ann -password-file "+password, 1, "future topics")
}

func TestANewOperationInAnOutageGetsATemporaryError(t *testing.T) {
	t.Parallel()
	s := startAuthService(t)
	b := harness.Start(t, harness.Options{Env: s.env(authPaths...)})
	ann, device := newProber(t, b, newProbedVhost(t, b, "site", false).vhost, "ann", "sesame"), client.ConnectDevice(t, b, "ann", "device")
	s.set("fail", "^/resource")
	_, _, err := client.OpenChannel(t, ann.amqp).Get("orders", false)
	must(t, client.ExpectText(fmt.Sprint(err), "(541)"))
	if err := kerr.ErrorForCode(ann.produce("events", "").ErrorCode); !kerr.IsRetriable(err) {
		t.Errorf("Kafka: %v", err)
	}
	if code := ann.ask(&kmsg.HeartbeatRequest{Group: "g"}).(*kmsg.HeartbeatResponse).ErrorCode; code != kerr.CoordinatorNotAvailable.Code {
		t.Errorf("a group's member gets the code %d", code)
	}
	device.Send(&paho.Publish{Topic: "a"})
	client.ExpectFields(t, fmt.Sprint(packets.DisconnectServerBusy), client.Arrival(t, device.Ended).ReasonCode)
}

func TestAMissingAnswerHoldsOneTopicAndLosesNothing(t *testing.T) {
	t.Parallel()
	s := startAuthService(t)
	b := harness.Start(t, harness.Options{Env: s.env(authPaths...)})
	local := client.DialPaho(t, b, "none")
	for _, name := range []string{"events", "secret", "state"} {
		client.CreateTopic(t, b, name, 1)
	}
	local.Send(&paho.Publish{Topic: "state/1", QoS: 1, Retain: true, Payload: []byte("x")})
	s.set("deny", "name=secret")
	s.set("fail", "name=(events|secret|state)")
	devices := []*client.Paho{client.ConnectDevice(t, b, "ann", "all", "#"), client.ConnectDevice(t, b, "ann", "member", "$share/g/#")}
	client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: "secret"}, &kgo.Record{Topic: "events"})
	expect := func(topic string) {
		t.Helper()
		for _, device := range devices {
			device.ExpectTopic(topic)
		}
	}
	local.Send(&paho.Publish{Topic: "news/1", QoS: 1})
	expect("news/1")
	s.set("fail", "name=state")
	expect("events")
	s.set("fail", "^$")
	devices[0].ExpectTopic("state/1")

	// A restarted node knows no answers, and must still keep the sessions' messages.
	time.Sleep(authRecheck)
	must(t, b.Restart())
	client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: "secret"}, &kgo.Record{Topic: "events"})
	devices = []*client.Paho{client.ConnectDevice(t, b, "ann", "all"), client.ConnectDevice(t, b, "ann", "member")}
	expect("events")
}

// Each device has its own name, and needs six answers to connect and subscribe.
func BenchmarkDevicesConnectThroughASlowService(b *testing.B) {
	const devices = 5000
	s := startAuthService(b)
	s.latency = 50 * time.Millisecond
	broker := harness.Start(b, harness.Options{Env: s.env(authPaths...)[2:]}) // with the default times
	var names, retries atomic.Int64
	connect := func(name string) error {
		conn, err := net.Dial("tcp", broker.MQTT)
		if err != nil {
			return err
		}
		b.Cleanup(func() { conn.Close() })
		c := paho.NewClient(paho.ClientConfig{Conn: packets.NewThreadSafeConn(conn), PacketTimeout: time.Minute})
		if _, err = c.Connect(b.Context(), &paho.Connect{ClientID: name, Username: name, UsernameFlag: true, Password: []byte("sesame"), PasswordFlag: true}); err == nil {
			_, err = c.Subscribe(b.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "devices/" + name, QoS: 1}}})
		}
		return err
	}
	for b.Loop() {
		var fleet sync.WaitGroup
		for range devices {
			fleet.Go(func() {
				for name := fmt.Sprint("device", names.Add(1)); connect(name) != nil; time.Sleep(time.Second) {
					if retries.Add(1) > 10*devices {
						b.Fail()
						return
					}
				}
			})
		}
		fleet.Wait()
	}
	b.ReportMetric(float64(len(s.take()))/float64(b.N), "requests/op")
	b.ReportMetric(float64(retries.Load())/float64(b.N), "retries/op")
}
