package rabbitmq

import (
	"fmt"
	"strings"
	"testing"
)

func TestBodyIsRefusedForWhatItWouldBecome(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(201, "PUT vhosts/v", ``)
	f.addUser("rightless", "management", "")
	many := strings.Repeat(`{"":0},`, 100_000) + "0"
	body := `{"routing_key":"q","payload":"","payload_encoding":"string","a":[` + many + `]}`
	f.as("rightless").want(401, "POST exchanges/v/amq.default/publish", body)
	f.want(413, "POST exchanges/v/amq.default/publish", body, "would take")
	f.want(413, "PUT queues/v/q", body, "would take")
	f.want(413, "POST polylog/imports/v/retained", "["+many+"]", "would take")
	f.want(413, "PUT polylog/mosquitto-acl/v", strings.Repeat("topic a\r", 200_000), "would take")
	// The same characters within a text are no parts.
	f.want(200, "POST exchanges/v/amq.default/publish", fmt.Sprintf(`{"routing_key":"q","payload":%q,"payload_encoding":"string"}`, many))
}

func TestExpressionIsRefusedForWhatItWouldBecome(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	large := strings.Repeat("a{1000}", 400)
	f.want(400, "GET queues?page=1&use_regex=true&name="+large, ``, "too large")
	f.want(400, "PUT policies/%2F/p", `{"pattern":"`+large+`","definition":{"max-length":1}}`, "too large")
	f.want(400, "PUT permissions/%2F/guest", `{"configure":"`+large+`","write":"","read":""}`, "too large")
	f.want(400, "PUT topic-permissions/%2F/guest", `{"exchange":"amq.topic","write":"","read":"`+large+`"}`, "too large")
	f.want(200, "POST definitions", `{"permissions":[{"user":"guest","vhost":"/","configure":"","write":"`+large+`","read":""}]}`, "allows NOTHING", "too large")
}
