package links

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/gateway/migration/importstate"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// During a side-by-side migration, the importer forwards messages between a vhost and its source.
// A link between the same two would forward them again (docs/internals/side-by-side.md#loops).

// reachEnd connects to one end of the link. The link then forwards nothing while that end is the
// source of a migration into the opposite end.
func (a *attempt) reachEnd(ctx context.Context, e, opposite *end) (side, error) {
	s, err := a.reach(ctx, e.uris)
	if err != nil || s.isLocal() {
		return s, err
	}
	peer := a.runner.peerAt(&a.plan, s.uri(), opposite)
	if peer == nil {
		return s, nil
	}
	peer.Cluster = s.clusterName()
	// Unrelated brokers can have the same cluster name, but only the source has the mark. One query
	// is enough, because the importer declares the mark before it stores the name.
	hasMark := sync.OnceValues(func() (bool, error) { return s.hasExchange(ctx, importapi.MarkExchange) })
	check := func() error {
		if !importstate.IsJoinedWith(a.b.Store, peer.Vhost, peer.Cluster) || !a.runner.mayDuplicate(peer) {
			return nil
		}
		if has, err := hasMark(); !has {
			return err
		}
		a.noteBlockedPeer(*peer)
		return fmt.Errorf("vhost '%s' is being migrated from %s, so the link could duplicate or loop the messages that the importer forwards; "+
			"delete the link, or make both its ends local", peer.Vhost, placeOf(s))
	}
	if err := a.require(check); err != nil {
		return s, err
	}
	a.notePeer(peer)
	return s, nil
}

// peerAt describes a remote end, without its cluster name. It returns nil unless the link's other
// end is the local vhost of the same name.
func (r *Runner) peerAt(p *plan, remote uri, opposite *end) *importapi.LinkPeer {
	switch {
	case !slices.ContainsFunc(opposite.uris, func(u uri) bool { return u.vhost == remote.vhost && r.isLocal(u) }):
		return nil
	case p.to.queue == p.from.queue:
		return &importapi.LinkPeer{Vhost: remote.vhost, SameQueue: p.to.queue}
	}
	return &importapi.LinkPeer{Vhost: remote.vhost, Queue: p.to.queue}
}

func (r *Runner) mayDuplicate(peer *importapi.LinkPeer) bool {
	return peer.MayDuplicate(func(queue string) bool {
		t, err := r.b.Topics.FindQueue(peer.Vhost, queue)
		return err == nil && (t.Captures() || len(r.b.Router.BindingsTo(t)) > 0)
	})
}

// bridgePeer describes the remote of a bridge. A user name of the form VHOST:USER selects a vhost.
func (a *attempt) bridgePeer(u uri) *importapi.LinkPeer {
	vhost := topic.DefaultNamespace
	if i := strings.LastIndexByte(u.user, ':'); i >= 0 {
		vhost = u.user[:i]
	}
	return &importapi.LinkPeer{Cluster: importapi.MQTTEndpoint(u.address, vhost), Vhost: a.Vhost, ClientID: a.remoteClientID()}
}

// checkBridgeLoop fails if a bridge leads to the source of a migration. The importer relays the
// source's MQTT messages too, so they would arrive twice, or loop.
func (a *attempt) checkBridgeLoop(u uri) error {
	if !importstate.IsJoined(a.b.Store, a.Vhost) || !importstate.IsJoinedWith(a.b.Store, a.Vhost, a.bridgePeer(u).Cluster) {
		return nil
	}
	a.noteBlockedPeer(*a.bridgePeer(u))
	return fmt.Errorf("vhost '%s' is being migrated from the remote, so the bridge would duplicate or loop messages; delete the bridge", a.Vhost)
}

// ShovelQueues returns the names that a vhost's shovels use for their own queues.
func ShovelQueues(b *api.Broker, vhost string) []string {
	names := []string{}
	for _, l := range shovelsOf(b, vhost) {
		names = append(names, l.ownQueue())
	}
	return names
}

// RemoteShovelInto returns the name of a shovel that fills a topic from another broker, or "".
func RemoteShovelInto(b *api.Broker, t *topic.Topic) string {
	for _, l := range shovelsOf(b, t.Namespace) {
		if l.to.queue == t.Name && l.sourceAddress() != "" {
			return l.Name
		}
	}
	return ""
}

func shovelsOf(b *api.Broker, vhost string) (all []*link) {
	for _, p := range b.Policies().Parameters(vhost) {
		if p.Component == Shovel {
			all = append(all, newLink(b, p))
		}
	}
	return all
}

// deleteImportedQueue deletes the local copy that an import has created of a remote shovel queue.
// The name has the shovel's random ID, so no application's queue can have it.
func (a *attempt) deleteImportedQueue(ctx context.Context) error {
	vhost := a.from.uris[0].vhost
	if _, err := a.b.Topics.FindQueue(vhost, a.ownQueue()); err != nil || vhost != a.Vhost {
		return nil // there is no copy
	}
	return second(a.b.Queues.Delete(ctx, vhost, a.ownQueue(), "", false, false))
}

func (m *meter) noteBlockedPeer(p importapi.LinkPeer) {
	p.IsBlocked = true
	m.notePeer(&p)
}

func (m *meter) notePeer(p *importapi.LinkPeer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.peer = p
}
