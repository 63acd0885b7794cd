package imports_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestTheGateWaitsForTheSourcesLoginBackend(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "allow") }))
	t.Cleanup(service.Close)
	configure := func(b *harness.Broker, keys string) {
		for _, node := range b.All() {
			for key := range strings.FieldsSeq(keys) {
				node.Setenv("POLYLOG_LOGINS_HTTP_"+key, service.URL)
			}
		}
		must(t, b.Restart())
	}
	j := newJoinedSides(t, map[string]amqp.Table{"billing": nil})
	configure(j.source, "USER VHOST RESOURCE TOPIC")
	defer j.join("")()
	j.mayMove("-queue billing -wait 1m", 0) // no external user is connected

	conn, err := amqp.Dial("amqp://ann:sesame@" + j.source.AMQP + "/shop")
	must(t, err)
	defer conn.Close()
	j.statusShows("'ann', who could not log in at Polylog: the users of an HTTP service need")
	j.mayMove("-queue billing", 1)
	j.mayMove("-queue billing -to source", 0)
	configure(j.b, "USER")
	j.statusShows("checks only passwords")
	configure(j.b, "VHOST RESOURCE TOPIC")
	j.mayMove("-queue billing -wait 1m", 0)
}
