package rabbitmq

import (
	"context"
	"net/url"
	"strconv"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/viewlayer/stream"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// retention returns a stream's limits as topic settings, with -1 for no limit. It returns nil if
// the source has not reported the stream's policy, which overrides its arguments.
func (f queueFacts) retention() map[string]float64 {
	if f.Policy == nil {
		return nil
	}
	effective := func(key string) any {
		argument, policy := f.values(key)
		if policy != nil {
			return policy
		}
		return argument
	}
	limits := map[string]float64{topic.ConfigRetentionMillis: -1, topic.ConfigRetentionBytes: -1}
	age, _ := effective("max-age").(string)
	if ms, has := stream.ParseAge(age); has {
		limits[topic.ConfigRetentionMillis] = float64(ms)
	}
	if bytes, has := effective("max-length-bytes").(float64); has {
		limits[topic.ConfigRetentionBytes] = bytes
	}
	return limits
}

// endless has the limits that count as none. The node lowers larger values to these when it imports
// definitions.
var endless = map[string]float64{topic.ConfigRetentionMillis: 1000 * 365 * 24 * 60 * 60 * 1000, topic.ConfigRetentionBytes: 1 << 62}

// checkRetention fails if a stream's copy has a lower limit than the source. The copy keeps its
// arguments if the stream is redeclared there, and a one-way import deletes no policies.
func (r *RabbitMQ) checkRetention(ctx context.Context, q *rabbitQueue) error {
	var here struct {
		Settings []struct{ Name, Value string }
	}
	if err := r.Get(ctx, "/api/polylog/topics/"+url.PathEscape(q.vhost)+"/"+url.PathEscape(q.name)+"/settings", &here); err != nil {
		return err
	}
	for _, s := range here.Settings {
		atSource, isKnown := q.retention[s.Name]
		limit, _ := strconv.ParseFloat(s.Value, 64) // both limits are numbers
		if isKnown && limit >= 0 && limit < endless[s.Name] && (atSource < 0 || limit < atSource) {
			return importer.Permanentf("its %s is %s here and %.0f at the source, so Polylog would DELETE messages earlier; "+
				"use `polylog topic set`, or if a policy sets it here, give only this stream one of the same kind with a higher priority",
				s.Name, s.Value, atSource)
		}
	}
	return nil
}
