package sidebyside

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

func TestGateChecksEachConnectionsMechanism(t *testing.T) {
	t.Parallel()
	var connections []connection
	if err := json.Unmarshal([]byte(`[{"user": "amqp", "auth_mechanism": "EXTERNAL"}, {"user": "amqp", "auth_mechanism": "PLAIN"},
		{"user": "mqtt", "auth_mechanism": "none", "peer_cert_subject": "O=shop,CN=mqtt"}, {"user": "CN=stomp", "peer_cert_subject": "CN=stomp"},
		{"user": "ann", "auth_mechanism": [], "peer_cert_subject": null}, {"user": "bob", "peer_cert_subject": "CN=bobs-laptop"},
		{"user": "eve", "auth_mechanism": "PLAIN", "peer_cert_subject": "CN=eve"}]`), &connections); err != nil {
		t.Fatal(err)
	}
	v := &vhost{users: map[string]time.Time{}, certified: map[string]time.Time{}}
	v.compared = Comparison{WhyLockedOut: func(string) string { return "" }, WhyCertificateFails: func(string) string { return "no" }}
	for _, c := range connections {
		v.noteUsers([]importapi.Client{{User: c.User, ByCertificate: c.isByCertificate()}}, time.Now())
	}
	if got := fmt.Sprint(v.externalLockouts()); got != "[{CN=stomp no} {amqp no} {mqtt no}]" {
		t.Error(got)
	}
}
