package rabbitmq

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/gateway/importer"
)

func TestAnImportDoesNotFinishWhileTheSourceMayHoldRetainedMessages(t *testing.T) {
	t.Parallel()
	const refusal = routingAdvice + "nothing was finished: " + retainedAdvice
	finish := func(r *RabbitMQ) { r.Finish = true }
	ignore := func(r *RabbitMQ) { r.Finish, r.IgnoresRetained = true, true }
	for name, c := range map[string]struct {
		listener  string
		otherwise int // the status for the other listeners
		flags     func(*RabbitMQ)
		want      string
	}{
		"plain":                     {"mqtt", 503, finish, refusal},
		"TLS":                       {"mqtt%2Fssl", 503, finish, refusal},
		"WebSocket":                 {"https%2Fweb-mqtt", 503, finish, refusal},
		"no MQTT":                   {"amqp", 503, finish, "<nil>"},
		"no check":                  {"amqp", 404, finish, "<nil>"},
		"no answer":                 {"amqp", 502, finish, "nothing was finished: cannot check"},
		"follow":                    {"mqtt", 503, func(r *RabbitMQ) { r.Follow = true }, routingAdvice + retainedAdvice + "<nil>"},
		"ignored":                   {"mqtt", 503, ignore, routingAdvice + "<nil>"},
		"ignored without an answer": {"amqp", 502, ignore, "<nil>"},
		"a rollback":                {"mqtt", 503, func(r *RabbitMQ) { r.Finish, r.There = true, regexp.MustCompile(".*") }, "<nil>"},
	} {
		source := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.EscapedPath() != "/api/health/checks/protocol-listener/"+c.listener {
				w.WriteHeader(c.otherwise)
			}
		}))
		var warnings string
		r := &RabbitMQ{Job: &importer.Job{Warn: func(line string) { warnings += line }}}
		r.Management = &url.URL{Scheme: "http", Host: source.Listener.Addr().String()}
		c.flags(r)
		err := r.checkMQTT(t.Context())
		source.Close()
		if got := warnings + fmt.Sprint(err); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: got %q, not %q", name, got, c.want)
		}
	}
}
