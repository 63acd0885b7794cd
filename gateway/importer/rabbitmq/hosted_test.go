package rabbitmq

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/gateway/importer"
)

func TestUserWithOnlyTheTagManagementCanMigrate(t *testing.T) {
	t.Parallel()
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path := strings.TrimPrefix(r.URL.Path, "/api/"); path {
		case "whoami":
			io.WriteString(w, `{"tags":["management"]}`)
		case "policies":
			io.WriteString(w, `[{"vhost":"shop","name":"ttl"}]`)
		case "definitions", "parameters", "global-parameters/internal_cluster_id":
			w.WriteHeader(http.StatusUnauthorized)
		default:
			io.WriteString(w, `[]`)
		}
	}))
	defer api.Close()
	var warnings string
	r := &RabbitMQ{Job: &importer.Job{Warn: func(line string) { warnings += line }}}
	r.Management, _ = url.Parse(api.URL)
	if err := r.checkTags(t.Context()); err != nil || !strings.Contains(warnings, "shovels and federation upstreams are NOT copied") {
		t.Fatalf("the check gives %v, and warns %q", err, warnings)
	}
	if file, err := r.exportDefinitions(t.Context()); err != nil || len(file.entries("policies")) != 1 {
		t.Errorf("the definitions are %s (%v)", file, err)
	}
	r.newBridge(1)
	if _, err := r.bridge.Identify(t.Context()); err != nil {
		t.Error(err)
	}
}
