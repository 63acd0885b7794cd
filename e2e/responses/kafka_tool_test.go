package responses

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// topicTool writes and reads topics as Terraform and topic operators do.
type topicTool struct {
	*kadm.Client
	t      *testing.T
	node   kmsg.Requestor
	topics map[string]managedTopic // what the tool's files declare
}

type managedTopic struct {
	partitions, factor int
	settings           map[string]string
}

func newTopicTool(t *testing.T, address string, topics map[string]managedTopic) *topicTool {
	c, err := kgo.NewClient(kgo.SeedBrokers(address))
	must(t, err)
	t.Cleanup(c.Close)
	return &topicTool{kadm.NewClient(c), t, c.SeedBrokers()[0], topics}
}

func (k *topicTool) create(name string, want managedTopic) {
	settings := map[string]*string{}
	for key, value := range want.settings {
		settings[key] = &value
	}
	created, err := k.CreateTopic(k.t.Context(), int32(want.partitions), int16(want.factor), settings, name)
	if err != nil || int(created.ReplicationFactor) != want.factor {
		k.t.Fatalf("creating %s: factor %d, %v %s", name, created.ReplicationFactor, err, created.ErrMessage)
	}
	k.topics[name] = want
}

// replace declares a topic's settings, as Terraform does.
func (k *topicTool) replace(name string, settings map[string]string) {
	var changes []kadm.AlterConfig
	for key, value := range settings {
		changes = append(changes, kadm.AlterConfig{Name: key, Value: &value})
	}
	results, err := k.AlterTopicConfigsState(k.t.Context(), changes, name)
	must(k.t, err)
	must(k.t, results[0].Err)
	k.topics[name] = managedTopic{k.topics[name].partitions, k.topics[name].factor, settings}
}

// remove deletes a setting by name, as a topic operator does.
func (k *topicTool) remove(name, setting string) {
	results, err := k.AlterTopicConfigs(k.t.Context(), []kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: setting}}, name)
	must(k.t, err)
	must(k.t, results[0].Err)
	delete(k.topics[name].settings, setting)
}

// settings returns a topic's settings that have one of the sources, or all of them.
func (k *topicTool) settings(name string, sources ...kmsg.ConfigSource) (map[string]string, error) {
	req := kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name}}}
	resp, err := req.RequestWith(k.t.Context(), k.node)
	if err != nil {
		return nil, err
	}
	values := map[string]string{}
	for _, c := range resp.Resources[0].Configs {
		if c.Value != nil && (sources == nil || slices.Contains(sources, c.Source)) {
			values[c.Name] = *c.Value
		}
	}
	return values, kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}

// partitions returns a topic's partitions as Metadata describes them.
func (k *topicTool) partitions(name string) ([]kmsg.MetadataResponseTopicPartition, error) {
	resp, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}).RequestWith(k.t.Context(), k.node)
	if err != nil {
		return nil, err
	}
	return resp.Topics[0].Partitions, kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

// plan returns the first difference between the declared topics and the broker's.
func (k *topicTool) plan() error {
	for name, want := range k.topics {
		own, err := k.settings(name, kmsg.ConfigSourceDynamicTopicConfig)
		if err != nil || !maps.Equal(own, want.settings) {
			return fmt.Errorf("%s has the settings %v, want %v: %v", name, own, want.settings, err)
		}
		parts, err := k.partitions(name)
		differs := func(p kmsg.MetadataResponseTopicPartition) bool { return len(p.Replicas) != want.factor }
		if len(parts) != want.partitions || slices.ContainsFunc(parts, differs) {
			return fmt.Errorf("%s has the partitions %+v, want %+v: %v", name, parts, want, err)
		}
	}
	return nil
}

// settle waits for an empty plan, because brokers apply a change at different times.
func (k *topicTool) settle() {
	k.t.Helper()
	client.Await(k.t, "an empty plan", k.plan)
}

// awaitValue waits for a value in force, and for an empty plan.
func (k *topicTool) awaitValue(name, setting, want string, sources ...kmsg.ConfigSource) {
	k.t.Helper()
	client.Await(k.t, setting+" of "+name, func() error {
		values, err := k.settings(name, sources...)
		if err == nil && values[setting] != want {
			err = fmt.Errorf("it is %q, want %q", values[setting], want)
		}
		return cmp.Or(err, k.plan())
	})
}

// awaitHealth waits until Metadata and DescribeTopicPartitions show so many replicas of a topic as
// offline, and the others as in sync. The plan must stay empty all the time.
func (k *topicTool) awaitHealth(name string, offline int) {
	k.t.Helper()
	client.Await(k.t, "the ISR of "+name, func() error {
		must(k.t, k.plan())
		parts, err := k.partitions(name)
		must(k.t, err)
		req := kmsg.NewPtrDescribeTopicPartitionsRequest()
		req.Topics = []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: name}}
		resp, err := req.RequestWith(k.t.Context(), k.node)
		must(k.t, err)
		for _, p := range parts {
			d := resp.Topics[0].Partitions[p.Partition]
			if p.ErrorCode != 0 || len(p.OfflineReplicas) != offline || len(p.ISR) != len(p.Replicas)-offline ||
				fmt.Sprint(p.Leader, p.Replicas, p.ISR, p.OfflineReplicas) != fmt.Sprint(d.LeaderID, d.Replicas, d.ISR, d.OfflineReplicas) {
				return fmt.Errorf("the two answers are %+v and %+v", p, d)
			}
		}
		return nil
	})
}
