package rabbitmq

import (
	"testing"

	"github.com/polylog-broker/polylog/gateway/importer"
)

func TestEffectivePolicyOmitsATTLThatTheSourceIgnores(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		version, queueType string
		differs            bool
	}{{"3.8.19", "quorum", true}, {"3.9.29", "quorum", true}, {"3.8.19", "classic", false}, {"3.10.8", "quorum", false}} {
		r := &RabbitMQ{Job: new(importer.Job), source: overview{Version: c.version}}
		f := queueFacts{Name: "orders", Type: c.queueType, Policy: []byte(`{"message-ttl":2000}`)}
		if reason := r.effectiveBlocker(f, f); (reason != "") != c.differs {
			t.Errorf("%+v: the gate's reason is %q", c, reason)
		}
		if err := r.compareLimits(&rabbitQueue{name: f.Name}, f, f); (err != nil) != c.differs {
			t.Errorf("%+v: the one-way import returns %v", c, err)
		}
	}
}
