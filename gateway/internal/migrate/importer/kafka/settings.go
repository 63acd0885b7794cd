package kafka

import (
	"context"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/gateway/internal/migrate/importer"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A topic gets its own settings, and those of the source's brokers that decide what it keeps or
// takes. Retention is copied even where it is Kafka's default, because the node's default may be
// shorter. So are the limits on timestamps, or the node would confirm records that cannot flow
// back. The default size of a batch is the same on both sides.
var (
	alwaysCopied    = []string{topic.ConfigRetentionMillis, topic.ConfigRetentionBytes}
	copiedIfLimited = []string{topic.ConfigTimestampAfter, topic.ConfigTimestampBefore}
	copiedIfSet     = append([]string{
		topic.ConfigCleanupPolicy, topic.ConfigDeleteRetention, topic.ConfigMaxCompactionLag, topic.ConfigMinCompactionLag,
		topic.ConfigMaxMessageBytes, topic.ConfigTimestampType,
	}, copiedIfLimited...)
)

// timestampDifference is the one limit for both directions that Kafka had up to 3.5.
const timestampDifference = "message.timestamp.difference.max.ms"

// readSettings sends a plain request, because package kadm fails whole over one forbidden topic.
func (k *Kafka) readSettings(ctx context.Context) error {
	req := kmsg.NewPtrDescribeConfigsRequest()
	for name := range k.topics {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name})
	}
	res, err := req.RequestWith(ctx, k.client)
	if err != nil {
		return fromKafka(err, "reading the topics' settings")
	}
	defer k.dropAside()
	for _, d := range res.Resources {
		t := k.topics[d.ResourceName]
		if t == nil {
			continue
		}
		err := fromKafka(kerr.ErrorForCode(d.ErrorCode), "reading the settings of topic '%s', which needs the right DescribeConfigs,", t.name)
		if importer.IsLasting(err) {
			k.Leave(topicObject(t.name), err)
		} else if err != nil {
			return ofTopic(t.name, err)
		}
		if isQueue := t.takeSettings(d.Configs); isQueue {
			k.Leave("the queue of "+topicObject(t.name), errors.New("its records come as a plain topic, without their acknowledgements and bindings"))
		}
	}
	return nil
}

// takeSettings notes the source's settings of the topic. Only a Polylog has topics that are queues.
func (t *kafkaTopic) takeSettings(configs []kmsg.DescribeConfigsResponseResourceConfig) (isQueue bool) {
	values, copied := map[string]string{}, map[string]string{}
	isLimit := func(value string) bool { return value != "" && value != strconv.FormatInt(math.MaxInt64, 10) }
	for _, c := range configs {
		if c.Value == nil {
			continue
		}
		values[c.Name] = *c.Value
		if c.Source == kmsg.ConfigSourceDynamicTopicConfig || slices.Contains(alwaysCopied, c.Name) ||
			c.Source != kmsg.ConfigSourceDefaultConfig && slices.Contains(copiedIfSet, c.Name) ||
			isLimit(*c.Value) && slices.Contains(copiedIfLimited, c.Name) {
			copied[c.Name] = *c.Value
		}
	}
	for _, name := range []string{topic.ConfigTimestampAfter, topic.ConfigTimestampBefore} {
		if !isLimit(values[name]) && isLimit(values[timestampDifference]) {
			copied[name] = values[timestampDifference]
		}
	}
	t.wish.Settings = copied
	t.wish.Reset = slices.DeleteFunc(slices.Clone(copiedIfSet), func(name string) bool {
		_, isSet := copied[name]
		return isSet
	})
	t.isCompacted = strings.Contains(values[topic.ConfigCleanupPolicy], "compact")
	t.messageBytes, _ = strconv.Atoi(values[topic.ConfigMaxMessageBytes])
	var err error
	if t.tombstoneMillis, err = strconv.ParseInt(values[topic.ConfigDeleteRetention], 10, 64); err != nil {
		t.tombstoneMillis = -1
	}
	policy := values[topic.ConfigAckPolicy]
	return policy != "" && policy != topic.Retain.String()
}
