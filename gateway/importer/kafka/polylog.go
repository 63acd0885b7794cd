package kafka

import (
	"context"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// kafkaLacks lists the data of a Polylog source that this import does not copy.
const kafkaLacks = "exchanges, policies and the bindings of topics; which messages of a queue are acknowledged, as it becomes a plain topic; " +
	"delayed messages; users; schemas; MQTT sessions and retained messages"

// checkForPolylog detects a Polylog source by requesting the documentation of a topic's flush.ms,
// because Kafka's protocol has no product name. Polylog's text mentions sync.policy, a setting that
// Kafka lacks. The request needs no additional permission.
func (k *Kafka) checkForPolylog(ctx context.Context) error {
	if k.isSourceKnown {
		return nil
	}
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.IncludeDocumentation = true
	req.Resources = []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: k.sortedTopics()[0].name, ConfigNames: []string{"flush.ms"},
	}}
	res, err := req.RequestWith(ctx, k.client)
	if err != nil {
		return fromKafka(err, "reading a topic's settings")
	}
	for _, d := range res.Resources {
		k.isSourceKnown = d.ErrorCode == 0 // the next scan of the source asks again
		for _, c := range d.Configs {
			if c.Documentation != nil && strings.Contains(*c.Documentation, "sync.policy") {
				k.WarnOfPolylog(kafkaLacks)
			}
		}
	}
	return nil
}
