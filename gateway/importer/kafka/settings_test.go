package kafka

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestTheSourcesDefaultLimitsAreCopied(t *testing.T) {
	t.Parallel()
	const none = "9223372036854775807"
	for want, defaults := range map[string]map[string]string{
		"map[message.timestamp.after.max.ms:3600000]": {
			"max.message.bytes": "1048588", "message.timestamp.after.max.ms": "3600000", "message.timestamp.before.max.ms": none, "segment.ms": "1",
		},
		"map[message.timestamp.after.max.ms:5 message.timestamp.before.max.ms:5]": {timestampDifference: "5"},
		"map[]": {timestampDifference: none},
	} {
		var configs []kmsg.DescribeConfigsResponseResourceConfig
		for name, value := range defaults {
			configs = append(configs, kmsg.DescribeConfigsResponseResourceConfig{Name: name, Value: &value, Source: kmsg.ConfigSourceDefaultConfig})
		}
		var orders kafkaTopic
		if orders.takeSettings(configs); fmt.Sprint(orders.requested.Settings) != want {
			t.Errorf("the defaults %v give %v, not %s", defaults, orders.requested.Settings, want)
		}
	}
}

func TestDefaultRetentionIsReadInEveryUnit(t *testing.T) {
	t.Parallel()
	for want, settings := range map[string]brokerSettings{
		"7200000": {"log.retention.hours": "2"},
		"180000":  {"log.retention.hours": "2", "log.retention.minutes": "3"},
		"4":       {"log.retention.minutes": "3", "log.retention.ms": "4"},
		"-1":      {"log.retention.hours": "-1"},
		"":        {},
	} {
		if got := retentionOf([]brokerSettings{settings}); got != want {
			t.Errorf("%v gives %q, not %q", settings, got, want)
		}
	}
}
