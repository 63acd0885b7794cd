package rabbitmq

import (
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/polylog-broker/polylog/gateway/web/api"
)

func TestAWaitingTailShowsNothingAfterARevocation(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.addUser("reader", "management", "-")
	f.want(201, "PUT permissions/%2F/reader", `{"configure":"","write":"","read":".*"}`)
	f.want(201, "PUT queues/%2F/q", `{"durable":true}`)
	var tailing sync.WaitGroup
	defer tailing.Wait()
	tailing.Go(func() {
		url := strings.Replace(f.url, "//", "//reader:guest@", 1) + api.Prefix + "polylog/topics/%2F/q/tail?from=earliest"
		res, err := http.Get(url)
		if err != nil {
			t.Error(err)
			return
		}
		defer res.Body.Close()
		if answer, err := io.ReadAll(res.Body); err != nil || strings.Contains(string(answer), "too late") {
			t.Errorf("%s, %v", answer, err)
		}
	})
	f.want(201, "PUT queues/%2F/other", `{"durable":true}`) // the call begins to wait meanwhile
	f.want(204, "PUT permissions/%2F/reader", `{"configure":"","write":"","read":"^other"}`)
	f.want(200, "POST exchanges/%2F/amq.default/publish", `{"routing_key":"q","properties":{},"payload":"too late","payload_encoding":"string"}`)
}
