package kafka

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// DescribeConfigs (32): v0 to v4.
//
// v1 returns a value's source and synonyms (KIP-226), v3 adds the type and documentation (KIP-569),
// v4 is flexible.

// config is one setting of a topic or of the broker.
type config struct {
	name, value string
	kind        kmsg.ConfigType
	ofTopic     bool
	ofGroup     bool
	set         bool   // the value is set on the topic itself
	inherits    bool   // the topic has an inherited value, which its own value overrides
	inherited   string // see topic.Topic.Inherited
	standard    string // the default value
	synonym     string // the broker setting that standard comes from; may be empty
	about       string
	writable    bool              // this is a broker setting that clients can change
	dynamic     kmsg.ConfigSource // the source of a broker setting that a client has changed
}

var configTypes = [...]kmsg.ConfigType{
	topic.Boolean: kmsg.ConfigTypeBoolean, topic.String: kmsg.ConfigTypeString, topic.Int: kmsg.ConfigTypeInt,
	topic.Long: kmsg.ConfigTypeLong, topic.Double: kmsg.ConfigTypeDouble, topic.List: kmsg.ConfigTypeList,
}

// topicConfigs returns all settings of a topic with their values.
func (s *Server) topicConfigs(t *topic.Topic, nodes *replication) []config {
	settings := t.Settings(s.opts.Defaults)
	all := make([]config, len(settings))
	for i, st := range settings {
		cf := config{name: st.Name, kind: configTypes[st.Values.Type], ofTopic: true, standard: st.Default, synonym: st.Synonym, about: st.About}
		if st.Name == minInSyncName { // restart gates compare the ISR with this value
			cf.standard = strconv.Itoa(min(nodes.majority(), nodes.factor(t)))
		}
		cf.value = cf.standard
		if value, has := t.Config[st.Name]; has {
			cf.value, cf.set = value, t.IsExplicit(st.Name)
			cf.inherited, cf.inherits = t.Inherited(st.Name)
		}
		all[i] = cf
	}
	return all
}

// brokerConfigs returns the broker settings that clients may need, under Kafka's names.
func (s *Server) brokerConfigs(nodes *replication) []config {
	d, l := s.opts.Defaults, s.opts.Limits
	number := func(name string, n int, about string) config {
		return config{name: name, value: strconv.Itoa(n), kind: kmsg.ConfigTypeInt, about: about}
	}
	all := []config{
		{name: "auto.create.topics.enable", value: strconv.FormatBool(s.opts.AutoCreate), kind: kmsg.ConfigTypeBoolean, about: "Whether a topic is made when a client asks for one that does not exist."},
		number("broker.id", int(s.opts.NodeID), "The broker's number."),
		number("default.replication.factor", nodes.copies, "The factor of a topic that requests none. Every broker stores every topic."),
		number("fetch.max.bytes", l.ResponseBytes, "The most bytes of records in the answer to a fetch."),
		number("message.max.bytes", int(d.MaxMessageBytes), "The largest batch, where a topic does not say."),
		number(minInSyncName, nodes.majority(), "The copies of the replicated log that a write waits for."),
		number("num.partitions", s.opts.Partitions, "How many partitions a topic gets that is made without saying how many."),
		number("socket.request.max.bytes", l.RequestBytes, "The largest request."),
	}
	if tc := s.opts.Transactions; tc != nil {
		all = append(all, number("transaction.max.timeout.ms", int(tc.TimeoutMax().Milliseconds()), "The longest transaction timeout that a producer may ask for."))
	}
	return append(all, s.dynamicConfigs(s.brokerName())...)
}

// These are the sources of a value.
const (
	sourceTopic   = kmsg.ConfigSource(1) // set for the topic
	sourceBroker  = kmsg.ConfigSource(4) // the broker's own
	sourceDefault = kmsg.ConfigSource(5)
	sourceGroup   = kmsg.ConfigSource(8)

	// sourceInherited is the only source that Terraform and topic operators do not change, and that
	// MirrorMaker still copies.
	sourceInherited = kmsg.ConfigSourceDynamicDefaultBrokerConfig
)

// These are the resource types whose settings can be described.
const (
	resourceTopic  = kmsg.ConfigResourceType(2)
	resourceBroker = kmsg.ConfigResourceType(4)
	resourceGroup  = kmsg.ConfigResourceType(32)
)

type resource struct {
	kind kmsg.ConfigResourceType
	name string
}

// describeConfigs responds with the settings of topics and of the broker.
func (c *call) describeConfigs() {
	req := c.req.(*kmsg.DescribeConfigsRequest)
	resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
	seen, nodes := map[resource]bool{}, c.server.replication(c.conn.net)
	for i := range req.Resources {
		rr := &req.Resources[i]
		key := resource{rr.ResourceType, rr.ResourceName}
		if seen[key] {
			continue // skip duplicates, or a short request could cause a huge response
		}
		seen[key] = true
		out := kmsg.NewDescribeConfigsResponseResource()
		out.ResourceType, out.ResourceName = rr.ResourceType, rr.ResourceName
		configs, err := c.configsOf(rr, nodes)
		out.ErrorCode, out.ErrorMessage = code(err), errorMessage(err)
		for _, cf := range configs {
			if len(rr.ConfigNames) == 0 || slices.Contains(rr.ConfigNames, cf.name) {
				out.Configs = append(out.Configs, cf.describe(req))
			}
		}
		resp.Resources = append(resp.Resources, out)
	}
	c.respond(resp)
}

func (c *call) configsOf(rr *kmsg.DescribeConfigsRequestResource, nodes *replication) ([]config, error) {
	if rr.ResourceType == resourceBroker {
		if err := onCluster(access.DescribeConfigs)(c); err != nil {
			return nil, err
		}
	}
	switch {
	case rr.ResourceType == resourceGroup:
		return c.groupConfigs(rr.ResourceName)
	case rr.ResourceType == resourceTopic:
		t, err := c.conn.find(access.DescribeConfigs, rr.ResourceName)
		if err != nil {
			return nil, err
		}
		return c.server.topicConfigs(t, nodes), nil
	case rr.ResourceType == resourceBroker && rr.ResourceName == "": // the values that clients have set for all brokers
		return c.server.dynamicConfigs(""), nil
	case rr.ResourceType == resourceBroker && rr.ResourceName == c.server.brokerName():
		return c.server.brokerConfigs(nodes), nil
	case rr.ResourceType == resourceBroker:
		return nil, c.server.otherBroker(rr.ResourceName)
	}
	return nil, &unfulfilledError{codeInvalidRequest, fmt.Sprintf("resource type %d has no configuration; use topic (2), broker (4) or group (32)", rr.ResourceType)}
}

func (cf *config) source() kmsg.ConfigSource {
	switch {
	case cf.dynamic != 0:
		return cf.dynamic
	case cf.ofGroup && cf.set:
		return sourceGroup
	case !cf.ofTopic && !cf.ofGroup:
		return sourceBroker
	case cf.set:
		return sourceTopic
	case cf.inherits:
		return sourceInherited
	}
	return sourceDefault
}

// describe returns the setting's entry in the response. MirrorMaker omits read-only settings from a
// topic's copy, so only those that a real Kafka would reject are marked as read-only.
func (cf *config) describe(req *kmsg.DescribeConfigsRequest) kmsg.DescribeConfigsResponseResourceConfig {
	out := kmsg.NewDescribeConfigsResponseResourceConfig()
	out.Name, out.Value, out.ReadOnly, out.ConfigType = cf.name, &cf.value, !cf.ofTopic && !cf.ofGroup && !cf.writable, cf.kind
	out.ReadOnly = out.ReadOnly || cf.ofTopic && topic.IsOwnSetting(cf.name)
	out.Source, out.IsDefault = cf.source(), cf.source() == sourceDefault || cf.ofTopic && !cf.set
	if req.IncludeSynonyms && cf.set {
		out.ConfigSynonyms = append(out.ConfigSynonyms, kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{Name: cf.name, Value: &cf.value, Source: cf.source()})
	}
	if req.IncludeSynonyms && cf.inherits {
		out.ConfigSynonyms = append(out.ConfigSynonyms, kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{
			Name: cmp.Or(cf.synonym, cf.name), Value: &cf.inherited, Source: sourceInherited,
		})
	}
	if req.IncludeSynonyms && cf.synonym != "" {
		out.ConfigSynonyms = append(out.ConfigSynonyms, kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{Name: cf.synonym, Value: &cf.standard, Source: sourceDefault})
	}
	if req.IncludeDocumentation {
		out.Documentation = &cf.about
	}
	return out
}
