package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/quota"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// CreateTopics (19): v0 to v7.
//
// v1 can validate only and has error messages, v4 leaves the number of partitions to the broker
// (KIP-464), v5 is flexible and returns the topic's settings (KIP-525), v6 may be throttled
// (KIP-599), v7 returns the topic's id (KIP-516).

type topicRequest struct {
	name       string // the topic's Kafka name
	partitions int
	factor     int // 0 means the default
	config     map[string]string
	implicit   topic.Implicit
}

// unfulfilledError is a request that this broker cannot fulfil.
type unfulfilledError struct {
	code int16
	what string
}

func (e *unfulfilledError) Error() string { return e.what }

// createTopics creates topics concurrently, so that they share one fsync.
func (c *call) createTopics() {
	req := c.req.(*kmsg.CreateTopicsRequest)
	resp := req.ResponseKind().(*kmsg.CreateTopicsResponse)
	count := map[string]int{}
	for i := range req.Topics {
		count[req.Topics[i].Topic]++
	}
	var asked []*kmsg.CreateTopicsRequestTopic
	for i := range req.Topics {
		rt := &req.Topics[i]
		n := count[rt.Topic]
		if n == 0 {
			continue // the response already has this topic's error
		}
		count[rt.Topic] = 0
		out := kmsg.NewCreateTopicsResponseTopic()
		out.Topic = rt.Topic
		if n > 1 {
			setCreateError(&out, &unfulfilledError{codeInvalidRequest, "the request has the topic more than once"})
			rt = nil
		}
		asked = append(asked, rt)
		resp.Topics = append(resp.Topics, out)
	}
	nodes := c.server.replication(c.conn.net)
	c.conn.work.Go(func() {
		isMigrating := func(string) bool { return false }
		if covered := c.server.opts.MigratingTopics; covered != nil {
			isMigrating = covered(c.conn.namespace)
		}
		c.server.inParallel(len(asked), func(i int) {
			if asked[i] != nil {
				c.createTopic(asked[i], &resp.Topics[i], nodes, req.ValidateOnly, isMigrating(asked[i].Topic))
			}
		})
		c.respond(resp)
	})
}

// errBelongsInKafka refuses a topic whose records would never reach the consumers that have not
// migrated yet.
var errBelongsInKafka = &unfulfilledError{codePolicyViolation, "the vhost is being migrated from Kafka, whose consumers would not get this topic's records; " +
	"create it in Kafka, or exclude it with the importer's -except-topics. If the migration is over, run 'polylog import forget'"}

func setCreateError(out *kmsg.CreateTopicsResponseTopic, err error) {
	out.ErrorCode, out.ErrorMessage = controllerRule.code(err), errorMessage(err)
	out.Configs = nil
}

func (c *call) createTopic(rt *kmsg.CreateTopicsRequestTopic, out *kmsg.CreateTopicsResponseTopic, nodes *replication, validateOnly, isMigrating bool) {
	requested, err := c.server.parseTopicRequest(rt, nodes.members)
	var t *topic.Topic
	switch {
	case err != nil:
	case isMigrating: // applications rely on TOPIC_ALREADY_EXISTS for the imported topics
		err = cmp.Or(c.conn.mayCreate(requested), error(errBelongsInKafka))
	case validateOnly:
		err = c.conn.mayCreate(requested)
	default:
		t, err = c.conn.create(c.conn.ctx, requested)
	}
	if err != nil {
		setCreateError(out, err)
		return
	}
	if t != nil {
		out.TopicID = t.ID
		requested.partitions = len(t.Shards) // an adopted topic may have had more
		c.meter.Charge(quota.Partitions, float64(requested.partitions))
		c.server.warnOfFactor(nodes, requested.name, requested.factor)
		c.server.warnOfMinimum(nodes, requested.name, requested.config[minInSyncName])
		requested.factor = t.ReplicationFactor()
	}
	spec, _ := requested.spec(c.conn.namespace) // creating the topic has already validated the spec
	created := spec.Preview()
	if !c.conn.principal().May(access.DescribeConfigs, access.Topic(created)) {
		out.ConfigErrorCode = codeTopicAuthorizationFailed
		return
	}
	out.NumPartitions, out.ReplicationFactor = int32(requested.partitions), int16(nodes.factor(created))
	for _, cf := range c.server.topicConfigs(created, nodes) {
		out.Configs = append(out.Configs, kmsg.CreateTopicsResponseTopicConfig{Name: cf.name, Value: &cf.value, Source: int8(cf.source())})
	}
}

// parseTopicRequest parses the request for one topic. ids are the existing brokers.
func (s *Server) parseTopicRequest(rt *kmsg.CreateTopicsRequestTopic, ids []int32) (topicRequest, error) {
	w := topicRequest{name: rt.Topic, partitions: int(rt.NumPartitions), config: map[string]string{}}
	for _, rc := range rt.Configs {
		if rc.Value == nil {
			return w, &unfulfilledError{codeInvalidConfig, "configuration " + rc.Name + " has a null value"}
		}
		w.config[rc.Name] = *rc.Value
	}
	var err error
	if w.config, err = topic.ParseConfig(w.config); err != nil {
		return w, err
	}
	if err := s.opts.Topics.CheckUpgraded(w.config); err != nil {
		return w, err
	}
	if len(rt.ReplicaAssignment) > 0 {
		return w, assigned(rt, ids, &w)
	}
	switch {
	case rt.NumPartitions == -1:
		w.partitions = s.opts.Partitions
	case rt.NumPartitions <= 0:
		return w, &unfulfilledError{codeInvalidPartitions, "number of partitions must be larger than 0, or -1 for the broker's default"}
	}
	if n := int(rt.ReplicationFactor); n != -1 && (n < 1 || n > len(ids)) {
		return w, &unfulfilledError{codeInvalidReplicationFactor, fmt.Sprintf("replication factor %d is invalid: use 1 to %d (the number of brokers), or -1 for the default", n, len(ids))}
	}
	w.factor = max(int(rt.ReplicationFactor), 0)
	return w, nil
}

// assigned checks a manual replica assignment. It must list each partition from 0 on once, and give
// it distinct brokers that exist.
func assigned(rt *kmsg.CreateTopicsRequestTopic, ids []int32, w *topicRequest) error {
	if rt.NumPartitions != -1 || rt.ReplicationFactor != -1 {
		return &unfulfilledError{codeInvalidRequest, "with a manual replica assignment, the number of partitions and the replication factor must be -1"}
	}
	w.partitions, w.factor = len(rt.ReplicaAssignment), len(rt.ReplicaAssignment[0].Replicas)
	seen := make([]bool, w.partitions)
	for _, a := range rt.ReplicaAssignment {
		if a.Partition < 0 || int(a.Partition) >= w.partitions || seen[a.Partition] {
			return &unfulfilledError{codeInvalidReplicaAssignment, "partitions must be numbered consecutively from 0, without duplicates"}
		}
		seen[a.Partition] = true
		if err := checkReplicas(a.Partition, a.Replicas, ids); err != nil {
			return err
		}
	}
	return nil
}

// checkReplicas checks that a partition is assigned to distinct brokers that exist.
func checkReplicas(partition int32, replicas, brokers []int32) error {
	for i, id := range replicas {
		if !slices.Contains(brokers, id) || slices.Contains(replicas[:i], id) {
			return &unfulfilledError{codeInvalidReplicaAssignment, fmt.Sprintf("partition %d is assigned to %v; the brokers are %v", partition, replicas, brokers)}
		}
	}
	if len(replicas) == 0 {
		return &unfulfilledError{codeInvalidReplicaAssignment, fmt.Sprintf("partition %d has no replicas assigned; the brokers are %v", partition, brokers)}
	}
	return nil
}

func (w topicRequest) spec(namespace string) (topic.Spec, error) {
	name, err := topic.FromKafkaName(w.name)
	return topic.Spec{
		Namespace: namespace, Name: name, Partitions: w.partitions, AckPolicy: topic.Retain, Durable: true, Config: w.config,
		Implicit: w.implicit, ReplicationFactor: w.factor, SetByKafka: slices.Collect(maps.Keys(w.config)),
	}, err
}

// spec returns the Spec of a request, if the client may create such a topic.
func (c *connection) spec(w topicRequest) (topic.Spec, error) {
	spec, err := w.spec(c.namespace)
	if err == nil {
		err = c.principal().AllowCreate(c.server.opts.Topics, &spec)
	}
	return spec, err
}

// mayCreate returns the error that create would return, as far as that is known in advance.
func (c *connection) mayCreate(w topicRequest) error {
	spec, err := c.spec(w)
	if err != nil {
		return err
	}
	if w.partitions > topic.PartitionsMax {
		return &topic.PartitionsError{Got: w.partitions}
	}
	t, err := c.server.opts.Topics.FindKafka(c.namespace, w.name)
	if _, unknown := errors.AsType[*topic.UnknownError](err); unknown {
		return c.server.opts.Topics.CheckQuotas(spec.Preview(), w.partitions)
	}
	if err != nil {
		return err
	}
	if w.implicit == topic.Explicit && c.server.opts.Topics.YieldsToCreation(t) {
		return c.allowAdoption(t)
	}
	return &topic.ExistsError{Topic: t}
}

// create creates a topic that retains its records after they are read. It waits for the disk.
func (c *connection) create(ctx context.Context, w topicRequest) (*topic.Topic, error) {
	spec, err := c.spec(w)
	if err != nil {
		return nil, err
	}
	c.warnOfCollision(spec.Name)
	spec.Pairable = true
	t, err := c.server.opts.Topics.CreateOrAdopt(ctx, spec, c.allowAdoption)
	if err == nil && t.Adopted && !t.IsMQTT() {
		c.server.opts.log.Warnf("kafka: CreateTopics adopted topic %q in vhost %q, which MQTT clients had "+
			"created, so they may lose access; set %s=true to restore it",
			t.Name, t.Namespace, topic.ConfigMQTT)
	}
	return t, err
}

// allowAdoption checks that the client may take over a device's topic. The error is not
// TOPIC_ALREADY_EXISTS, because an application would ignore that and share its records with the
// devices.
func (c *connection) allowAdoption(t *topic.Topic) error {
	p := c.principal()
	if err := p.Allow(p.RightsToAdopt(t), access.Topic(t)); err != nil {
		return &unfulfilledError{codeTopicAuthorizationFailed,
			"the topic was created by an MQTT publish, and the user lacks a permission needed to adopt it; see the broker's log"}
	}
	return nil
}

// warnOfCollision warns if a name differs from another topic's only by '.' and '_', which Kafka's
// own tools cannot distinguish in their metrics. DEVIATES: Kafka rejects the name. Such queue names
// exist side by side, so it is allowed here.
func (c *connection) warnOfCollision(name string) {
	if other, found := c.server.opts.Topics.FindColliding(c.namespace, name); found {
		c.server.opts.log.Warnf("kafka: the new topic '%s' and topic '%s' have the same name in metrics, where '.' and '_' are equivalent", name, other)
	}
}

// mostParallel limits the concurrent transactions of one request.
const mostParallel = 64

// inParallel calls f with 0 to n-1, many at a time, so that they share a sync of the log.
func (s *Server) inParallel(n int, f func(i int)) {
	logstore.InParallel(func(worker func()) { go worker() }, mostParallel, n, f)
}
