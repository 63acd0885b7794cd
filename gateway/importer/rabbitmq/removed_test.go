package rabbitmq

import (
	"context"
	"encoding/json"
	"errors"
	"regexp"
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/gateway/importer"
)

// jobAnswering returns a job whose node gives this answer to every call.
func jobAnswering(answer string) *importer.Job {
	return &importer.Job{Call: func(context.Context, string, string, []byte) ([]byte, error) { return []byte(answer), nil }}
}

// namesIn returns a function for Job.Warn, which keeps the kind and the names of what is only here.
func namesIn(got *[]string) func(string) {
	filler := regexp.MustCompile(`^these | are here .* delete them here`)
	return func(line string) { *got = append(*got, filler.ReplaceAllString(line, "")) }
}

func TestRemovedVhostsAndLimitsAreNamed(t *testing.T) {
	t.Parallel()
	var got []string
	r := RabbitMQ{Vhosts: importer.Pattern{Except: regexp.MustCompile("^other$")}, Job: jobAnswering(`{
		"vhosts": [{"name": "/"}, {"name": "shop"}, {"name": "old"}, {"name": "other"}],
		"users": [{"name": "ann", "limits": {"max-connections": 5, "max-channels": 9}}, {"name": "me", "limits": {"max-channels": 9}}],
		"global_parameters": [{"name": "motto"}],
		"parameters": [{"component": "vhost-limits", "name": "limits", "vhost": "shop", "value": {"max-queues": 7}},
			{"component": "vhost-limits", "name": "limits", "vhost": "other", "value": {"max-queues": 7}}]}`)}
	r.Warn = namesIn(&got)
	var file definitions
	err := json.Unmarshal([]byte(`{"vhosts": [{"name": "shop"}],
		"users": [{"name": "bob", "limits": []}, {"name": "ann", "limits": {"max-channels": 3}}],
		"parameters": [{"component": "vhost-limits", "name": "limits", "vhost": "shop", "value": []}]}`), &file)
	err = errors.Join(err, r.warnOfRemoved(t.Context(), file, "me"))
	want := []string{"vhosts: 'old'", "global_parameters: 'motto'", "limits: max-connections of user 'ann', max-queues of vhost 'shop'"}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("the warnings are %q (%v)", got, err)
	}
}
