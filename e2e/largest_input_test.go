//go:build !quick

package e2e

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// inputShapes make a text of at most so many bytes. Each becomes much memory in another way.
var inputShapes = map[string]func(size int) string{
	"objects": func(size int) string { return filled(size, `{"routing_key":"x","queues":[`, `{"":0},`, `0]}`) },
	"list":    func(size int) string { return filled(size, `[`, `0,`, `0]`) },
	"nested":  func(size int) string { return filled(size, `{"a":`, `[`, ``) },
	"lines":   func(size int) string { return filled(size, ``, "topic a\n", ``) },
	"text": func(size int) string {
		return filled(size, `{"routing_key":"x","payload_encoding":"string","payload":"`, `a`, `"}`)
	},
	"fields": func(size int) string {
		var b strings.Builder
		for i := 0; b.Len() < size-32; i++ {
			fmt.Fprintf(&b, `"%x":0,`, i)
		}
		return "{" + b.String() + `"":0}`
	},
	// This shape has about as many parts as a body may have, so that it is decoded and not refused.
	"accepted": func(size int) string {
		return filled(size, `{"a":[`+strings.Repeat(`{"":0},`, acceptedParts(size))+`"`, `a`, `"]}`)
	},
	"expression": func(int) string {
		large := filled(8192, ``, `(?:abcdefghij){1000}`, ``)
		return fmt.Sprintf(`{"pattern":%q,"configure":%[1]q,"write":%[1]q,"read":%[1]q,"exchange":"x","definition":{"max-length":1}}`, large)
	},
}

func acceptedParts(size int) int {
	if size >= 32<<20 {
		return 540_000
	}
	return min(68_000, size/8)
}

func filled(size int, before, repeated, after string) string {
	return before + strings.Repeat(repeated, (size-len(before)-len(after))/len(repeated)) + after
}

// largestBodies holds the limit of each of RabbitMQ's routes that reads a body, in MiB.
var largestBodies = map[string]int{
	"POST exchanges/%2F/amq.default/publish": 4, "POST exchanges/%2F/amq.topic/publish": 4,
	"POST definitions": 32, "POST definitions/%2F": 32,
	"PUT users/x": 1, "POST users/bulk-delete": 1, "PUT vhosts/x": 1, "PUT permissions/%2F/alice": 1, "PUT topic-permissions/%2F/alice": 1,
	"PUT queues/%2F/x": 1, "POST queues/%2F/x/get": 1, "PUT exchanges/%2F/x": 1,
	"POST bindings/%2F/e/x/q/x": 1, "POST bindings/%2F/e/x/e/x": 1,
	"PUT policies/%2F/x": 1, "PUT operator-policies/%2F/x": 1, "PUT parameters/vhost-limits/%2F/limits": 1, "PUT global-parameters/x": 1,
	"PUT vhost-limits/%2F/max-queues": 1, "PUT user-limits/alice/max-channels": 1, "PUT cluster-name": 1,
}

// limited is a broker whose peak of memory is watched.
type limited struct{ guarded }

func startLimited(t *testing.T) limited {
	issuer := harness.LaunchIssuer()
	t.Cleanup(issuer.Close)
	env := append(issuer.Env(), "POLYLOG_USERS=[{name: alice, password: x, tags: [administrator]}]", "POLYLOG_LIMITS_MEMORY=512MiB")
	return limited{guarded{harness.Start(t, harness.Options{Alone: true, TLS: true, Env: append(env, harness.FullSegments)}), issuer, t}}
}

// atOnce sends an input from several clients, and then checks the broker's peak.
func (l limited) atOnce(what string, clients int, send func()) {
	l.t.Helper()
	var sending sync.WaitGroup
	for range clients {
		sending.Go(send)
	}
	sending.Wait()
	usage, err := l.Usage()
	must(l.t, err)
	// The manual allows a quarter more than the limit. The race detector multiplies all memory.
	if usage.Peak > 640<<20 && os.Getenv("E2E_RACE") == "" {
		l.t.Fatalf("%s takes the broker to %d MiB", what, usage.Peak>>20)
	}
}

// send returns the answer. It returns nothing if an early refusal has broken the client's write.
func (l limited) send(request, body string) []byte {
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequestWithContext(l.t.Context(), method, "http://"+l.Broker.HTTP+"/api/"+path, strings.NewReader(body))
	if err != nil {
		l.t.Error(err)
		return nil
	}
	req.SetBasicAuth("alice", "x")
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil
	}
	defer res.Body.Close()
	if res.StatusCode == http.StatusUnauthorized || res.StatusCode == http.StatusMethodNotAllowed {
		l.t.Errorf("%.80s does not reach its route: %s", request, res.Status)
	}
	answer, _ := io.ReadAll(res.Body)
	return answer
}

// writingRoutes returns largestBodies and the broker's own routes that write.
func (l limited) writingRoutes() map[string]int {
	var description struct{ Paths map[string]map[string]any }
	must(l.t, json.Unmarshal(l.send("GET polylog/openapi.json", ""), &description))
	all := maps.Clone(largestBodies)
	for path, methods := range description.Paths {
		size := 1
		if strings.HasPrefix(path, "/imports/") {
			size = 96
		} else if strings.HasPrefix(path, "/mosquitto-") {
			size = 32
		}
		for method := range methods {
			if method == "put" || method == "post" || method == "patch" {
				all[strings.ToUpper(method)+" polylog"+strings.NewReplacer("{vhost}", "%2F", "{", "", "}", "").Replace(path)] = size
			}
		}
	}
	return all
}

// sendShapes sends the largest body of each named shape to a route.
func (l limited) sendShapes(request string, mebibytes, clients int, shapes ...string) {
	for _, name := range shapes {
		body := inputShapes[name](mebibytes << 20)
		l.atOnce(request+" with "+name, clients, func() { l.send(request, body) })
	}
}

func TestLargestBodiesOfEveryRouteStayWithinTheMemoryLimit(t *testing.T) {
	seed.Soak(t)
	for request, size := range startLimited(t).writingRoutes() {
		t.Run(strings.ReplaceAll(request, "/", " "), func(t *testing.T) {
			l := startLimited(t)
			l.sendShapes(request, size, max(3, 48/size), slices.Sorted(maps.Keys(inputShapes))...)
			usage, err := l.Usage()
			must(t, err)
			t.Logf("a peak of %d MiB", usage.Peak>>20)
		})
	}
}

func TestLargestBodiesStayWithinTheMemoryLimit(t *testing.T) {
	t.Parallel()
	l := startLimited(t)
	l.sendShapes("POST exchanges/%2F/amq.default/publish", 4, 4, "objects", "list", "nested", "accepted")
	l.sendShapes("PUT policies/%2F/x", 1, 4, "expression")
	l.sendShapes("POST definitions", 32, 1, "objects")
	list := "GET queues?page=1&use_regex=true&name=" + filled(3000, ``, `(?:abcdefghij){1000}`, ``)
	l.atOnce("a list's filter", 16, func() { l.send(list, "") })
	if !strings.Contains(string(l.send("GET whoami", "")), "alice") {
		t.Error("the broker does not answer any more")
	}
}

func TestLargestLoginsStayWithinTheMemoryLimit(t *testing.T) {
	t.Parallel()
	l := startLimited(t)
	const decodedMax = 63 << 10 / 4 * 3
	encode := func(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }
	clients, shapes := 4, []string{"objects", "nested"}
	if seed.Soaking() {
		clients, shapes = 200, []string{"objects", "nested", "list", "fields", "text"}
	}
	for _, name := range shapes {
		text := inputShapes[name](decodedMax)
		for _, token := range []string{encode(text) + ".e30.AA", encode(`{"alg":"RS256"}`) + "." + encode(text) + ".AA"} {
			p := proof{token: token}
			for protocol, logIn := range map[string]func() error{
				"AMQP":      func() error { _, err := l.amqp(p); return err },
				"MQTT":      func() error { _, err := l.mqtt("tls://"+l.Broker.TLS.MQTT, p); return err },
				"WebSocket": func() error { _, err := l.mqtt("wss://"+l.Broker.TLS.WebSocket, p); return err },
				"Kafka":     func() error { return l.produce(p, "t") },
				"HTTP":      func() error { return l.bearer(token, false) },
			} {
				l.atOnce(protocol+" with a token of "+name, clients, func() {
					if logIn() == nil {
						t.Errorf("%s admits a token of %s", protocol, name)
					}
				})
			}
		}
	}
	properties := amqp.Table{"a": make([]any, 100_000)}
	l.atOnce("AMQP's client properties", clients, func() {
		if conn, err := amqp.DialConfig("amqp://alice:x@"+l.Broker.AMQP, amqp.Config{Properties: properties}); err == nil {
			conn.Close()
		}
	})
	connect := &paho.Connect{ClientID: "c", Properties: &paho.ConnectProperties{User: make(paho.UserProperties, 100_000)}}
	l.atOnce("MQTT's user properties", clients, func() {
		conn, err := net.Dial("tcp", l.Broker.MQTT)
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		_, _ = paho.NewClient(paho.ClientConfig{Conn: conn}).Connect(t.Context(), connect) // only the memory is judged
	})
}

// bearer logs in by HTTP with a token, which it may give as a password.
func (g guarded) bearer(token string, asPassword bool) error {
	req, err := http.NewRequestWithContext(g.t.Context(), http.MethodGet, "http://"+g.Broker.HTTP+"/api/whoami", nil)
	if err != nil {
		return err
	}
	if req.Header.Set("Authorization", "Bearer "+token); asPassword {
		req.SetBasicAuth("any", token)
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	if res.Body.Close(); res.StatusCode != http.StatusOK {
		return fmt.Errorf("status %d", res.StatusCode)
	}
	return nil
}

func TestTokenOfTheStatedSizeIsAdmitted(t *testing.T) {
	t.Parallel()
	g := startGuarded(t)
	p := proof{token: g.Token("service", filled(47<<10, harness.AllScopes+" polylog.tag:management", " other", ""), time.Hour)}
	errs := map[string]error{"Kafka": g.produce(p, "t"), "a bearer": g.bearer(p.token, false), "a password": g.bearer(p.token, true)}
	_, errs["AMQP"] = g.amqp(p)
	_, errs["MQTT"] = g.mqtt("tls://"+g.Broker.TLS.MQTT, p)
	for way, err := range errs {
		if err != nil {
			t.Errorf("a token of %d bytes by %s: %v", len(p.token), way, err)
		}
	}
}
