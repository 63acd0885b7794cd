package sidebyside

import (
	"context"
	"fmt"
	"net/http"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// Polylog's own links to or from the source can duplicate or loop the forwarded messages. Such a
// link prevents a migration from starting. Once it has started, the node stops the link instead.

// recordClusterName makes each connection to the source store the cluster name of its handshake.
func (b *Bridge) recordClusterName() {
	check := b.There.Dialer.Check
	b.There.Dialer.Check = func(server message.Table) error {
		if check != nil {
			if err := check(server); err != nil {
				return err
			}
		}
		v, _ := server.Get("cluster_name")
		name, _ := v.Text()
		b.handshakeName.Store(new(string(name)))
		return nil
	}
}

// checkLinks must follow a connection to the source.
func (v *vhost) checkLinks(ctx context.Context, views [2]*view) error {
	var links []struct {
		Vhost, Name string
		Peer        *importapi.LinkPeer
	}
	if err := v.sides[here].get(ctx, "/api/polylog/links", &links); err != nil && statusOf(err) != http.StatusNotFound {
		return fmt.Errorf("listing Polylog's links: %w", err)
	}
	isBound := func(queue string) bool {
		q := views[here].queues[queue]
		return q != nil && q.Captures || views[here].feedersOf(queue) != "" || v.IsChosen(queue) && views[there].feedersOf(queue) != ""
	}
	for _, l := range links {
		if p := l.Peer; p != nil && p.Vhost == v.name && p.Cluster == *v.handshakeName.Load() && p.MayDuplicate(isBound) {
			return fatalf("Polylog's link '%.255s' in vhost '%.255s' connects it with the source, and could duplicate or loop messages; "+
				"run `polylog link delete`, and purge any copies that the link has left in queues", l.Name, l.Vhost)
		}
	}
	return nil
}

// stopLinks tells the node's links which broker is the source. It must precede all forwarding.
func (s *session) stopLinks(ctx context.Context) error {
	s.planner.sourceItem = item(importapi.SourceItem(*s.handshakeName.Load()))
	s.planner.agreed.add(s.planner.sourceItem, true)
	return s.planner.agreed.save(ctx)
}
