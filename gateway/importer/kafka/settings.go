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

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A topic gets its own settings, and those of the source's broker settings that determine what it
// retains or accepts. Retention is copied even if it is Kafka's default, because the node's default
// may be shorter. The limits on timestamps are copied too, or the node would confirm records that
// cannot be copied back. The default batch size limit is the same on both brokers.
var (
	alwaysCopied    = []string{topic.ConfigRetentionMillis, topic.ConfigRetentionBytes}
	copiedIfLimited = []string{topic.ConfigTimestampAfter, topic.ConfigTimestampBefore}
	copiedIfSet     = append([]string{
		topic.ConfigCleanupPolicy, topic.ConfigDeleteRetention, topic.ConfigMaxCompactionLag, topic.ConfigMinCompactionLag,
		topic.ConfigMaxMessageBytes, topic.ConfigTimestampType,
	}, copiedIfLimited...)
)

// timestampDifference is the setting that limited timestamps in both directions up to Kafka 3.5.
const timestampDifference = "message.timestamp.difference.max.ms"

// readSettings reads the topics' settings with a raw request, because package kadm fails entirely
// if one topic is forbidden.
func (k *Kafka) readSettings(ctx context.Context) error {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.IncludeSynonyms = true
	for name := range k.topics {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name})
	}
	res, err := req.RequestWith(ctx, k.client)
	if err != nil {
		return fromKafka(err, "reading the topics' settings")
	}
	defer k.dropAside()
	configs := map[string][]kmsg.DescribeConfigsResponseResourceConfig{}
	for _, d := range res.Resources {
		t := k.topics[d.ResourceName]
		if t == nil {
			continue
		}
		err := fromKafka(kerr.ErrorForCode(d.ErrorCode), "reading the settings of topic '%s', which needs the DescribeConfigs permission,", t.name)
		if importer.IsPermanent(err) {
			k.Leave(topicObject(t.name), err)
		} else if err != nil {
			return ofTopic(t.name, err)
		}
		configs[t.name] = d.Configs
	}
	k.dropAside() // checkForPolylog needs a topic that it may describe
	if len(k.topics) == 0 {
		return nil
	}
	if err := k.checkForPolylog(ctx); err != nil {
		return err
	}
	for _, t := range k.sortedTopics() {
		described, ok := configs[t.name]
		if !ok {
			continue
		}
		for _, c := range described {
			if c.Name == "message.format.version" && c.Value != nil {
				t.oldFormat = checkFormat(*c.Value)
			}
		}
		t.isOfPolylog = k.IsFromPolylog()
		if isQueue := t.takeSettings(described); isQueue {
			k.Leave("the queue of "+topicObject(t.name), errors.New("its records are imported as a plain topic, without their acknowledgements and bindings"))
		}
	}
	k.addDefaultRetention(ctx)
	return nil
}

func isLimit(value string) bool { return value != "" && value != strconv.FormatInt(math.MaxInt64, 10) }

// copiesDefault reports whether a value that the topic inherits is copied. A Polylog source reports
// the settings from commands, AMQP and policies as defaults of its cluster.
func (t *kafkaTopic) copiesDefault(name, value string, source kmsg.ConfigSource) bool {
	return slices.Contains(alwaysCopied, name) ||
		source != kmsg.ConfigSourceDefaultConfig && slices.Contains(copiedIfSet, name) ||
		isLimit(value) && slices.Contains(copiedIfLimited, name) ||
		t.isOfPolylog && source == kmsg.ConfigSourceDynamicDefaultBrokerConfig
}

// overridden returns the default that a topic's own setting overrides, if that default is copied.
func (t *kafkaTopic) overridden(c kmsg.DescribeConfigsResponseResourceConfig) (value string, ok bool) {
	for _, s := range c.ConfigSynonyms { // in the order of their precedence
		if s.Source == kmsg.ConfigSourceDynamicTopicConfig || s.Value == nil {
			continue
		}
		value = *s.Value
		if c.Name == topic.ConfigRetentionMillis { // its synonyms have different units
			value = retentionOf([]brokerSettings{{s.Name: value}})
		}
		return value, value != "" && t.copiesDefault(c.Name, value, s.Source)
	}
	return "", false
}

// takeSettings records a topic's settings at the source. Only a Polylog source has topics that are
// queues.
func (t *kafkaTopic) takeSettings(configs []kmsg.DescribeConfigsResponseResourceConfig) (isQueue bool) {
	values, copied, defaults := map[string]string{}, map[string]string{}, map[string]string{}
	var explicit []string
	for _, c := range configs {
		if c.Value == nil {
			continue
		}
		values[c.Name] = *c.Value
		if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
			copied[c.Name], explicit = *c.Value, append(explicit, c.Name)
			if value, ok := t.overridden(c); ok {
				defaults[c.Name] = value
			}
		} else if t.copiesDefault(c.Name, *c.Value, c.Source) {
			copied[c.Name], defaults[c.Name] = *c.Value, *c.Value
		}
	}
	for _, name := range []string{topic.ConfigTimestampAfter, topic.ConfigTimestampBefore} {
		if !isLimit(values[name]) && isLimit(values[timestampDifference]) {
			copied[name], defaults[name] = values[timestampDifference], values[timestampDifference]
		}
	}
	slices.Sort(explicit)
	t.requested.Settings, t.requested.Explicit, t.requested.Defaults = copied, explicit, defaults
	t.requested.Reset = slices.DeleteFunc(slices.Clone(copiedIfSet), func(name string) bool {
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
