package sidebyside

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/polylog-broker/polylog/gateway/importer/rabbitnodes"
)

// RabbitMQ 4 keeps the exclusive queues of a dead node, and refuses to delete them. A cluster
// therefore has one lock name per node. The lock at Polylog still excludes an importer whose node
// is only partitioned.

// spareLockPrefix starts with ingressPrefix, so that older importers ignore these queues.
const spareLockPrefix = ingressPrefix + "lock."

// freeLock returns the name of the lock to take, or a lockedError if a running node has one. It
// asks the API, because RabbitMQ logs an error for each refused declaration.
func (s side) freeLock(ctx context.Context) (free string, err error) {
	nodes, err := s.Cluster.Read(ctx)
	if err != nil {
		return "", err
	}
	for i := 0; i == 0 || i < len(nodes) || i == len(nodes) && free == ""; i++ { // a node may be missing from the list
		name := lockName
		if i > 0 {
			name = fmt.Sprint(spareLockPrefix, i)
		}
		var lock rabbitnodes.Placement
		switch err := s.get(ctx, s.path("queues", name)+"?disable_stats=true", &lock); {
		case statusOf(err) == http.StatusNotFound:
			if free == "" {
				free = name
			}
		case err != nil:
			return "", err
		case nodes.Outage("classic", lock) == "":
			return "", lockedError{s.where}
		}
	}
	if free == "" {
		return "", lockedError{s.where}
	}
	return free, nil
}

var errCutOff = errors.New("reconnecting, because the importer's node at the source is cut off from the majority")

// isCutOff reports whether the majority of the source's nodes considers this session's lock dead.
func (s *session) isCutOff(source *view) bool {
	name := s.lockNames[there]
	return source.nodes.Problem() != "" && source.nodes.Split() == "" && (source.queues[name] == nil || source.outage(name) != "")
}
