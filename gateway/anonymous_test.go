package gateway

import (
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gobwas/ws"
	"github.com/gobwas/ws/wsutil"

	"github.com/polylog-broker/polylog/gateway/config"
)

func TestHardeningAdviceCoversEveryAnonymousSetting(t *testing.T) {
	manual, err := os.ReadFile("../docs/operate/security.md")
	if err != nil {
		t.Fatal(err)
	}
	var keys []string
	for _, row := range config.Table() {
		if section, is := strings.CutSuffix(row.Key, ".anonymous"); is {
			keys = append(keys, row.Key)
			if !regexp.MustCompile(section + `: \{.*anonymous: none`).Match(manual) {
				t.Errorf("the example in security.md does not set %s", row.Key)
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
