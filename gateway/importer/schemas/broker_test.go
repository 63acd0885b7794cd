package schemas

import (
	"context"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/server"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// ownClient does not use the default transport, whose connections each httptest server closes at
// its end. That can fail a parallel test's request whose answer has no body.
var ownClient = &http.Client{Transport: http.DefaultTransport.(*http.Transport).Clone()}

// registryBroker is a broker with a schema registry.
type registryBroker struct {
	*server.Gateway
	t    *testing.T
	data string
	stop func() error
}

func launchRegistry(t *testing.T) registryBroker {
	b := registryBroker{t: t, data: filepath.Join(t.TempDir(), "data")}
	flags := []config.Override{
		{Key: "data", Value: b.data, From: "test"},
		{Key: "storage.segment_bytes", Value: "4MiB", From: "test"},
		{Key: "limits.memory", Value: "8GiB", From: "test"}, // the default depends on the machine
	}
	for _, listener := range []string{"amqp", "kafka", "mqtt", "http", "schemas"} {
		flags = append(flags, config.Override{Key: listener + ".listen", Value: "127.0.0.1:0", From: "test"})
	}
	c, err := config.Load("", nil, flags)
	b.must(err)
	core, logs := observer.New(zap.InfoLevel)
	b.Gateway, err = server.New(t.Context(), server.Options{Config: c, Log: zap.New(core), Version: "test"})
	b.must(err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- b.Run(ctx) }()
	b.stop = sync.OnceValue(func() error {
		cancel()
		return <-ended
	})
	t.Cleanup(func() { b.must(b.stop()) })
	seed.Await(t, "the broker is ready", func() bool { return logs.FilterMessage("ready").Len() == 1 })
	return b
}

func (b registryBroker) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

// stopAndCount returns how many keys of the broker's log have the prefix.
func (b registryBroker) stopAndCount(prefix string) int {
	b.must(b.stop())
	store, err := logstore.Open(logstore.Options{Dir: b.data, SegmentBytes: 4 << 20})
	b.must(err)
	defer store.Close() // nothing was written
	if store.Count("") == 0 {
		b.t.Fatalf("%s is not the broker's log", b.data)
	}
	return store.Count(prefix)
}

func (b registryBroker) client(prefix string) *sr.Client {
	c, err := sr.NewClient(sr.URLs("http://"+b.Addresses()["schemas"]+prefix), sr.BasicAuth("guest", "guest"))
	b.must(err)
	return c
}

func (b registryBroker) register(c *sr.Client, subject string, s sr.Schema) sr.SubjectSchema {
	b.t.Helper()
	stored, err := c.CreateSchema(b.t.Context(), subject, s)
	b.must(err)
	return stored
}

// call sends a request to the management API.
func (b registryBroker) call(method, path, body string) (status int, answer string) {
	b.t.Helper()
	req, err := http.NewRequestWithContext(b.t.Context(), method, "http://"+b.Addresses()["http"]+path, strings.NewReader(body))
	b.must(err)
	req.SetBasicAuth("guest", "guest")
	res, err := ownClient.Do(req)
	b.must(err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	b.must(err)
	return res.StatusCode, string(text)
}

func (b registryBroker) manage(method, path, body string) string {
	b.t.Helper()
	status, answer := b.call(method, "/api/"+path, body)
	if status/100 != 2 {
		b.t.Fatalf("%s %s: %d %s", method, path, status, answer)
	}
	return answer
}
