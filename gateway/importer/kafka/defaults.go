package kafka

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// addDefaultRetention finds the default behind each topic's own retention.ms. Kafka lists it as a
// synonym only if the brokers set it in milliseconds, so the brokers' settings are read once.
func (k *Kafka) addDefaultRetention(ctx context.Context) {
	const name = topic.ConfigRetentionMillis
	for _, t := range k.topics {
		if t.requested.Defaults[name] != "" || !slices.Contains(t.requested.Explicit, name) {
			continue
		}
		if k.defaultRetention == nil {
			brokers, err := k.readBrokerSettings(ctx)
			millis := retentionOf(brokers)
			if millis == "" && err != nil {
				k.WarnOnce("reading the source's default retention failed, so a topic whose retention.ms is deleted gets this broker's "+
					"retention.time; the importer needs the DescribeConfigs permission on the cluster: %v", err)
				if !errors.Is(err, kerr.ClusterAuthorizationFailed) {
					return // the next scan of the source asks again
				}
			}
			k.defaultRetention = &millis
		}
		if *k.defaultRetention != "" {
			t.requested.Defaults[name] = *k.defaultRetention
		}
	}
}

// retentionOf returns the default of retention.ms on the first broker that has one, or "".
func retentionOf(brokers []brokerSettings) string {
	units := []struct {
		name string
		size time.Duration
	}{{"ms", time.Millisecond}, {"minutes", time.Minute}, {"hours", time.Hour}}
	for _, settings := range brokers {
		for _, unit := range units {
			if n, err := strconv.ParseInt(settings["log.retention."+unit.name], 10, 64); err == nil {
				return strconv.FormatInt(max(n*unit.size.Milliseconds(), -1), 10)
			}
		}
	}
	return ""
}
