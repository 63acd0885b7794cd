package access

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestLeadingWordsOfAPattern(t *testing.T) {
	t.Parallel()
	for pattern, want := range map[string]string{
		`^telemetry\.{client_id}\.`: "telemetry", `^(a|b-1)\.(c|d)`: "a b-1", `^a\..*|^b$`: "a b", `^(?:a\.x|(b|c)\.y)$`: "a b c", `^my\-app`: "my-app",
		`.*`: "", `^[^.|x]+\.(x|pay)`: "", `^{client_id}\.status`: "", `^\w+\|x`: "", `^(?!pay)`: "", `)|(`: "",
	} {
		if got := leadingWords(pattern); !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("%s begins with %q, want %q", pattern, got, want)
		}
	}
}

func TestADeviceCreatesOnlyTheTopicsThatItWasGiven(t *testing.T) {
	t.Parallel()
	f, ctx := newFixture(t), t.Context()
	f.permit("plain", "^own$", ".*", ".*")
	f.permit("keyed", "", ".*", ".*")
	must(f.SetTopicPermission(ctx, "admin", TopicPermission{"keyed", "/", MQTTExchange, `^own\.|^{client_id}`, "^read"}))
	f.addUser("filed device")
	f.ok(f.SetMQTTACL(ctx, "admin", "/", MQTTACL{Everyone: {{MQTTWrite, "own/%u"}, {MQTTWrite, "%c/#"}, {MQTTWrite, "+/x"}, {MQTTRead, "read/#"}}}))
	scopes := []Scope{{"write", "*", MQTTExchange, "own.*"}, {"write", "*", MQTTExchange, "*.x"}, {"write", "*", "other", "pay.*"}, {"read", "*", "*", "read.*"}}
	token := Identity{Name: TokenPrefix + "device", Token: &Token{Expires: time.Now().Add(time.Hour), Scopes: scopes}}
	for _, id := range []Identity{{Name: "plain"}, {Name: "keyed"}, {Name: "filed device"}, token} {
		p := must(f.Enter(id, "/", "pay"))
		for _, level := range []string{"own", "pay", "read", "%c", "*"} {
			if may := must(p.MayCreateByMQTT(level)); may != (level == "own") {
				t.Errorf("%s may create %s: %v", id.Name, level, may)
			}
		}
	}
}
