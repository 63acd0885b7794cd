package rabbitmq

import (
	"net/http"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/gateway/web/api"
)

func TestAPolicyWarnsOfWhatSkipsIt(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(201, "PUT queues/%2F/a.classic", `{"durable":true}`)
	f.want(201, "PUT queues/%2F/a.quorum", `{"durable":true,"arguments":{"x-queue-type":"quorum"}}`)
	f.want(201, "PUT polylog/topics/%2F/b.topic", ``)
	const skips, limits = `the policy "p" of vhost "/" does not apply to 1 of the matching `, `,"definition":{"delivery-limit":3,"max-length":9}}`
	for body, want := range map[string]string{
		`{"pattern":"^a"`: skips + "queues, because their type lacks a key (delivery-limit)",
		`{"pattern":"^b"`: skips + "topics, because they were not declared as queues",
		`{"pattern":"^c"`: "",
		`{"pattern":"^a","apply-to":"quorum_queues"`: "",
		`{"pattern":"","apply-to":"exchanges"`:       "",
	} {
		req, err := http.NewRequestWithContext(t.Context(), put, f.url+api.Prefix+"policies/%2F/p", strings.NewReader(body+limits))
		if err != nil {
			t.Fatal(err)
		}
		req.SetBasicAuth("guest", "guest")
		res, err := ownClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if got := res.Header.Get(api.WarningHeader); res.StatusCode >= 300 || got != want {
			t.Errorf("%s: status %d with the warning %q, want %q", body, res.StatusCode, got, want)
		}
	}
}
