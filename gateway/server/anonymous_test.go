package server

import (
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gobwas/ws"
	"github.com/gobwas/ws/wsutil"
	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/config"
)

func TestTheProtocolTableHasEveryAnonymousSetting(t *testing.T) {
	var keys []string
	for _, row := range config.Table() {
		if strings.HasSuffix(row.Key, ".anonymous") {
			keys = append(keys, row.Key)
			if row.Default != "auto" {
				t.Errorf("the default of %s would outlast the first login", row.Key)
			}
		}
	}
	if got := anonymousKeys(); !slices.Equal(got, keys) {
		t.Errorf("the protocol table has %v, and the configuration has %v", got, keys)
	}
}

func TestForwardedWebSocketClientsAreNotLocal(t *testing.T) {
	b := launchConnected(t, settings{"websocket.listen": "127.0.0.1:0", "stomp.websocket": "127.0.0.1:0"})
	connect := func(listener, header, packet string) string {
		d := ws.Dialer{Protocols: []string{"mqtt", "v12.stomp"}, Header: ws.HandshakeHeaderHTTP(http.Header{header: {"127.0.0.1"}})}
		conn, _, _, err := d.Dial(t.Context(), "ws://"+b.Addresses()[listener])
		b.must(err)
		t.Cleanup(func() { conn.Close() })
		b.must(wsutil.WriteClientBinary(conn, []byte(packet)))
		response, _, err := wsutil.ReadServerData(conn)
		b.must(err)
		return string(response)
	}
	for _, header := range []string{"X-Other", "X-Forwarded-For", "x-forwarded-proto", "Forwarded", "X-Real-IP", "Via"} {
		stomp := connect("stomp_websocket", header, "CONNECT\n\n\x00")
		mqtt := connect("websocket", header, "\x10\x0c\x00\x04MQTT\x04\x02\x00\x00\x00\x00")
		if isLocal := header == "X-Other"; strings.HasPrefix(stomp, "CONNECTED") != isLocal || (mqtt == "\x20\x02\x00\x00") != isLocal {
			t.Errorf("with %s, anonymous clients got %q and %q", header, stomp, mqtt)
		}
	}
	connect("stomp_websocket", "Forwarded", "CONNECT\nlogin:guest\npasscode:guest\n\n\x00")
	b.awaitProblem("proxy", "by WebSocket")
	if overview := b.manage("GET", "overview", ""); !strings.Contains(overview, "kafka.anonymous, mqtt.anonymous and stomp.anonymous") {
		t.Errorf("the advice is incomplete: %s", overview)
	}
}

// connectAnonymously sends a request without a login, and returns the connection if the response
// begins as expected.
func (b registryBroker) connectAnonymously(listener, request, accepted string) net.Conn {
	conn, err := net.Dial("tcp", b.Addresses()[listener])
	b.must(err)
	b.t.Cleanup(func() { conn.Close() })
	b.must(conn.SetDeadline(time.Now().Add(patience)))
	_, err = io.WriteString(conn, request)
	b.must(err)
	response := make([]byte, len(accepted))
	if _, err := io.ReadFull(conn, response); err != nil || string(response) != accepted {
		return nil
	}
	return conn
}

// anonymousConnections returns a connection for each protocol that admits a client without a login.
func (b registryBroker) anonymousConnections() map[string]net.Conn {
	all := map[string]net.Conn{
		"kafka": b.connectAnonymously("kafka", "\x00\x00\x00\x0a\x00\x10\x00\x00\x00\x00\x00\x07\xff\xff", "\x00\x00\x00\x0a\x00\x00\x00\x07"), // ListGroups
		"mqtt":  b.connectAnonymously("mqtt", "\x10\x0c\x00\x04MQTT\x04\x02\x00\x00\x00\x00", "\x20\x02\x00\x00"),
		"stomp": b.connectAnonymously("stomp", "CONNECT\n\n\x00", "CONNECTED"),
	}
	maps.DeleteFunc(all, func(_ string, conn net.Conn) bool { return conn == nil })
	return all
}

func TestTheFirstLoginEndsAnonymousAccessUnlessItIsAllowed(t *testing.T) {
	t.Parallel()
	start := func(s settings) registryBroker {
		s["stomp.listen"] = "127.0.0.1:0"
		return registryBroker{launch(t, Options{Config: configure(t, s)})}
	}
	expect := func(b registryBroker, when string, protocols ...string) map[string]net.Conn {
		t.Helper()
		open := b.anonymousConnections()
		if got := slices.Sorted(maps.Keys(open)); !slices.Equal(got, protocols) {
			t.Fatalf("%s, %v admit anonymous clients; want %v", when, got, protocols)
		}
		return open
	}
	const users = "[{name: ann, password: pw}]"
	expect(start(settings{"users": users}), "with users")
	savedDefault := `[{name: guest, password: guest, vhosts: ["*"], loopback_only: true}]`
	expect(start(settings{"users": savedDefault}), "with a copy of the default users", "kafka", "mqtt", "stomp")
	expect(start(settings{"users": users, "mqtt.anonymous": "local", "stomp.anonymous": "auto"}), "with a setting", "mqtt")

	b := start(settings{})
	open := expect(b, "without logins", "kafka", "mqtt", "stomp")
	b.manage("PUT", "users/ann", `{"password": "pw", "tags": ""}`)
	for protocol, conn := range open {
		if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("the %s connection stays open", protocol)
		}
	}
	expect(b, "with a stored user")
	b.manage("PUT", "permissions/%2F/anonymous", `{"configure": "", "write": "", "read": "^public$"}`)
	expect(b, "with a grant", "kafka", "mqtt", "stomp")
}

func TestDefinitionsWithOtherUsersCreateNoGuest(t *testing.T) {
	t.Parallel()
	for text, hasGuest := range map[string]bool{
		`{"users": [{"name": "ann", "password": "pw"}]}`:                                       false,
		`{"users": [{"name": "ann", "password": "pw"}, {"name": "guest", "password": "own"}]}`: true,
		`{"users": [], "vhosts": [{"name": "shop"}]}`:                                          true,
	} {
		file := filepath.Join(t.TempDir(), "definitions.json")
		c := configure(t, settings{"definitions": file})
		if _, err := New(t.Context(), Options{Config: c, Log: zap.NewNop()}); err == nil {
			t.Fatal("the broker starts without the file")
		}
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, found := launch(t, Options{Config: c}).views.logins.Table().User("guest"); found != hasGuest {
			t.Errorf("with %s, guest exists: %v", text, found)
		}
	}
}
