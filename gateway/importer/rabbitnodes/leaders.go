package rabbitnodes

import (
	"context"
	"errors"
	"net/http"
	"net/url"
)

// Since RabbitMQ 3.13, the list of queues shows the last known leader, and counts every replica on
// a running node as online. Only a request for one queue shows that its replicas have crashed.

// CanAskReplicas reports whether HasLeader applies to a queue. With a replica on a stopped node,
// that request hangs or fails.
func (ns Nodes) CanAskReplicas(queueType string, p Placement) bool {
	return queueType == "quorum" && len(ns) > 0 && !ns.HasOfflineMember(p)
}

// HasLeader asks a quorum queue's replicas whether they have a leader and a majority. It reports
// true if the queue is gone, or the source does not offer that request. RabbitMQ 3.10 answers
// it with 400 if its statistics are off.
func (c *Cluster) HasLeader(ctx context.Context, vhost, queue string) (bool, error) {
	var replicas []struct {
		State string `json:"Raft State"`
	}
	err := c.get(ctx, "queues/quorum/"+url.PathEscape(vhost)+"/"+url.PathEscape(queue)+"/status", &replicas)
	var e interface{ HTTPStatus() int }
	if IsDenied(err) || errors.As(err, &e) && (e.HTTPStatus() == http.StatusNotFound || e.HTTPStatus() == http.StatusBadRequest) {
		return true, nil
	}
	states := map[string]int{}
	for _, r := range replicas {
		states[r.State]++
	}
	return states["leader"] > 0 && 2*states["noproc"] < len(replicas), err
}

// WithoutLeader corrects a placement after HasLeader has reported false.
func (p Placement) WithoutLeader() Placement {
	p.Leader = []byte("null")
	return p
}
