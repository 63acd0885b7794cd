package rabbitmq

import (
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/gateway/importer"
)

func TestTheSurveyAsksOnlyForListenersThatAreMissing(t *testing.T) {
	t.Parallel()
	var warnings string
	r := RabbitMQ{Job: &importer.Job{Warn: func(line string) { warnings += line }}}
	r.source.Listeners = []listener{{Protocol: "stomp"}, {Protocol: "http/web-stomp"}, {Protocol: "http/web-mqtt"}}
	r.listenersHere = []listener{{Protocol: "stomp"}, {Protocol: "https/web-mqtt"}}
	r.Management = managementAPI(t, map[string]string{
		"?": `[]`, "?columns=enabled_plugins": `[{"enabled_plugins": ["rabbitmq_stomp"]}]`, "?columns=user,vhost,protocol": `[]`,
	})
	r.survey(t.Context())
	if strings.Count(warnings, " needs ") != 1 || !strings.Contains(warnings, needsWebSTOMP) {
		t.Errorf("the warnings are: %s", warnings)
	}
}
