package rabbitmq

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/importer/rabbitnodes"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

// findNodes discovers the names of the source's nodes. Call it before the first AMQP connection.
func (r *RabbitMQ) findNodes(ctx context.Context) error {
	if r.source.Product == polylog { // every Polylog node serves all queues
		return nil
	}
	call := r.sourceCaller()
	r.cluster = rabbitnodes.New(func(ctx context.Context, path string, answer any) error {
		if path == "cluster-name" { // only a new connection can reach another node
			return r.askOnce(ctx, path, answer)
		}
		ctx, cancel := context.WithTimeout(ctx, importer.AnswerTimeout)
		defer cancel()
		text, err := call(ctx, http.MethodGet, "/api/"+path, nil)
		if err != nil {
			return err
		}
		return json.Unmarshal(text, answer)
	}, r.source.Cluster, r.source.Node)
	nodes, err := r.readNodes(ctx)
	if r.cluster.HidesNames(nodes) {
		r.WarnOnce("the source's nodes may report different cluster names, so a Polylog link to another node could loop messages unnoticed; %s", nameTheCluster)
	}
	if len(nodes) == 2 && r.Both {
		r.WarnOnce("the source has only two nodes, so the importer's queues may not survive the loss of one; " +
			"RabbitMQ then DROPS their messages, or nacks or stalls their publishers")
	}
	if problem := nodes.Problem(); problem != "" && (r.DryRun || !r.Both) { // with -both, the sessions report this
		r.WarnOnce("%s", problem)
	}
	return err
}

const nameTheCluster = "give the cluster one name with `rabbitmqctl set_cluster_name`"

func (r *RabbitMQ) readNodes(ctx context.Context) (nodes rabbitnodes.Nodes, err error) {
	err = r.Persist(ctx, func() (err error) {
		nodes, err = r.cluster.Read(ctx)
		return err
	})
	return nodes, err
}

// isOwnName reports whether a node of the source uses a cluster name.
func (r *RabbitMQ) isOwnName(name string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), importer.AnswerTimeout)
	defer cancel()
	return name == r.source.Cluster || r.cluster.HasName(ctx, name)
}

// streamSourcePrefix distinguishes a stream's import from that of a Kafka topic.
const streamSourcePrefix = "RabbitMQ cluster "

// streamSource returns the origin of a stream's copy. An earlier run may have stored it under
// another node's name.
func (r *RabbitMQ) streamSource(ctx context.Context, q *rabbitQueue) (string, error) {
	if len(r.cluster.Names()) <= 1 {
		return streamSourcePrefix + r.source.Cluster, nil
	}
	states, err := r.States(ctx, q.vhost)
	for _, s := range states {
		if name, is := strings.CutPrefix(s.Source, streamSourcePrefix); is && s.Name == q.name && r.isOwnName(name) {
			return s.Source, nil
		}
	}
	return streamSourcePrefix + r.source.Cluster, err
}

// readOutages returns the nodes, and the reason for each selected queue that is unavailable.
func (r *RabbitMQ) readOutages(ctx context.Context) (rabbitnodes.Nodes, map[*rabbitQueue]string, error) {
	if r.cluster == nil {
		return nil, nil, nil
	}
	listed, err := r.listQueues(ctx, policiesQuery)
	if err != nil {
		return nil, nil, err
	}
	var chosen []*queueFacts
	for _, f := range listed {
		if !f.Exclusive && r.Vhosts.Matches(f.Vhost) && r.Queues.Matches(f.Name) {
			chosen = append(chosen, &f)
		}
	}
	nodes, err := r.readNodes(ctx)
	if err == nil {
		asked := slices.DeleteFunc(slices.Clone(chosen), func(f *queueFacts) bool { return !nodes.CanAskReplicas(f.Type, f.Placement) })
		err = importer.Each(ctx, importer.Calls, asked, r.checkLeader)
	}
	outages := map[*rabbitQueue]string{}
	for _, f := range chosen {
		if why := nodes.Outage(f.Type, f.Placement); why != "" {
			outages[&rabbitQueue{vhost: f.Vhost, name: f.Name, isStream: f.Type == "stream", isQuorum: f.Type == "quorum"}] = why
		}
	}
	return nodes, outages, err
}

// checkLeader corrects the placement of a quorum queue whose replicas have crashed.
func (r *RabbitMQ) checkLeader(ctx context.Context, f *queueFacts) error {
	return r.Persist(ctx, func() error {
		has, err := r.cluster.HasLeader(ctx, f.Vhost, f.Name)
		if err != nil {
			return fmt.Errorf("checking the replicas of %s: %w", importapi.Object("queue", f.Name, f.Vhost), err)
		}
		if !has {
			f.Placement = f.WithoutLeader()
		}
		return nil
	})
}

// leaveUnavailable skips the queues that would seem empty. Follow waits for a quorum queue instead.
func (r *RabbitMQ) leaveUnavailable(ctx context.Context) error {
	_, outages, err := r.readOutages(ctx)
	for q, why := range outages {
		if !r.Follow || !q.isQuorum {
			r.leaveQueue(q, errors.New(why))
		}
	}
	return err
}

// available returns the queues without those that leaveUnavailable has skipped, because counting
// those can hang.
func (r *RabbitMQ) available() []*rabbitQueue {
	if r.cluster == nil {
		return r.queues
	}
	return r.open()
}

// checkAvailable fails unless the whole source can be counted. A node that seems to be down may be
// cut off, and still have clients and messages.
func (r *RabbitMQ) checkAvailable(ctx context.Context) error {
	nodes, outages, err := r.readOutages(ctx)
	if err != nil {
		return err
	}
	var reasons []string
	for q, why := range outages {
		reasons = append(reasons, fmt.Sprintf("%s: %s", q.object(), why))
	}
	if problem := nodes.Problem(); problem != "" {
		reasons = append(reasons, problem)
	}
	if len(reasons) > 0 {
		return fmt.Errorf("cannot tell whether the source is empty: %s", slices.Min(reasons))
	}
	return nil
}
