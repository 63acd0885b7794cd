package sidebyside

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

// While the node of a bound classic queue is down, RabbitMQ drops that queue's messages or nacks
// their publishers. On a cluster, the importer's relays and proxy queues are therefore quorum
// queues.

const (
	// noDeliveryLimit is effectively unlimited. RabbitMQ 3 and 4 have no common value for no limit.
	noDeliveryLimit = 1_000_000_000
	// quorumNameMax limits the names of a vhost and a quorum queue together, because RabbitMQ joins
	// them into an Erlang atom of at most 255 characters.
	quorumNameMax = 250
	// quorumProxyQueuesMax limits a vhost's replicated proxy queues, because each one is a Raft
	// cluster.
	quorumProxyQueuesMax = 1000
	// quorumDeclarationsMax limits the replicated proxy queues that one process declares. RabbitMQ
	// never frees their atoms, and crashes at five million.
	quorumDeclarationsMax = 100_000
)

const (
	unreplicated = "is not replicated, so while its node is down, RabbitMQ DROPS its messages or nacks their publishers"
	seeReplicas  = `see "Migrate from a cluster" in from-rabbitmq.md`
)

const outageLoss = "the node of its unreplicated relay queue at the source was down, so it may have LOST messages"

// ownQueue returns the declaration of a relay or a proxy queue at the source. Its dead-letter
// exchange is the marker exchange, which has no bindings, so that no policy can send the queue's
// copies to an application.
func ownQueue(name string, isQuorum bool, expires time.Duration) change {
	q := &importapi.Queue{Name: name, Type: "classic", Durable: true}
	arguments := map[string]any{"x-dead-letter-exchange": markName}
	if isQuorum {
		q.Type, arguments["x-delivery-limit"] = "quorum", noDeliveryLimit
	}
	if expires > 0 {
		arguments["x-expires"] = expires.Milliseconds()
	}
	arguments["x-queue-type"] = q.Type
	q.Arguments, _ = json.Marshal(arguments) // the arguments have only strings and numbers
	return change{there, queueItem(name), object{queue: q}}
}

// needsQuorumRelays reports whether relays should be quorum queues. On a source that is too small
// to replicate, it follows the type of the vhost's own queues. A relay keeps its type, so the
// choice does not depend on which nodes are up.
func (v *view) needsQuorumRelays() bool {
	for _, q := range v.queues {
		if q.Type == "quorum" {
			return true
		}
	}
	return len(v.nodes) >= 3
}

// declareRelay falls back to a classic queue if the source does not support this quorum queue.
func (s *session) declareRelay(ctx context.Context, c change) error {
	if c.queue.Type == "quorum" && len(s.name)+len(c.queue.Name) <= quorumNameMax {
		if err := s.create(ctx, c); statusOf(err) != http.StatusBadRequest {
			return err
		}
	}
	return s.create(ctx, ownQueue(c.queue.Name, false, 0))
}

// declareQuorumProxyQueue reports false if the proxy queue must be a classic queue. It uses the
// API, because over AMQP a failure would close the session's connection.
func (s *session) declareQuorumProxyQueue(ctx context.Context, name string) (isDeclared bool, err error) {
	s.mu.Lock()
	isPossible := s.nodes.CanReplicate() && len(s.proxyQueues[there]) < quorumProxyQueuesMax && len(s.name)+len(name) <= quorumNameMax
	s.mu.Unlock()
	if !isPossible || s.quorumProxyQueues.Add(1) > quorumDeclarationsMax {
		return false, nil
	}
	if err = s.create(ctx, ownQueue(name, true, proxyQueueExpiry)); statusOf(err) == http.StatusBadRequest {
		return false, nil
	}
	return err == nil, err
}

// checkReplicas warns of the importer's queues that depend on one node of a cluster, and reports a
// possible loss when that node is down. It does not replace them, because moving a binding to
// another queue would lose or duplicate messages.
func (s *session) checkReplicas(source *view) {
	if !source.nodes.IsCluster() {
		return
	}
	var lines []string
	s.mu.Lock()
	for _, queues := range []map[string]*queue{s.relays, s.proxyQueues[there]} {
		for name, q := range queues {
			q.isUnreplicated = source.queues[name] != nil && !q.isQuorum && len(source.placements[name].Mirrors) == 0
			switch {
			case !q.isUnreplicated, q.isRetired:
			case source.outage(name) != "" && q.indexOfLoss(outageLoss) < 0:
				q.noteLoss(outageLoss)
				lines = append(lines, fmt.Sprintf("the node of the importer's %s is down, so its messages may be LOST; start that node", s.queueObject(name)))
			case time.Since(s.warnedOfReplicas) > 60*warnEvery:
				s.warnedOfReplicas = time.Now()
				lines = append(lines, fmt.Sprintf("the importer's %s %s; %s", s.queueObject(name), unreplicated, seeReplicas))
			}
		}
	}
	s.mu.Unlock()
	for _, line := range lines {
		s.Warn(line)
	}
}
