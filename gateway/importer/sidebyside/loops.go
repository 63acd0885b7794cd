package sidebyside

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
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

// Link is a shovel, federation link or MQTT bridge that Polylog runs.
type Link struct {
	Vhost, Component, Name string
	Peer                   *importapi.LinkPeer
	Migrating              string // see links.Status
}

// LoopError means that an import must not run next to a link.
type LoopError struct{ Link }

func (e LoopError) Error() string {
	return fmt.Sprintf("Polylog's link '%.255s' in vhost '%.255s' connects it with the source, and could duplicate or loop messages; "+
		"run `polylog link delete`, and purge any copies that the link has left in queues", e.Name, e.Vhost)
}

func (b *Bridge) links(ctx context.Context) (all []Link, err error) {
	if err := (side{&b.Here, here, ""}).get(ctx, "/api/polylog/links", &all); err != nil && statusOf(err) != http.StatusNotFound {
		return nil, fmt.Errorf("listing Polylog's links: %w", err)
	}
	return all, nil
}

// LinksToSource returns the links that connect a chosen vhost with the same vhost at the source.
func (b *Bridge) LinksToSource(ctx context.Context, isChosen func(vhost string) bool) (found []Link, err error) {
	links, err := b.links(ctx)
	if err != nil {
		return nil, err
	}
	connections := map[string][]connection{}
	for _, l := range links {
		if l.Peer == nil || !isChosen(l.Peer.Vhost) {
			continue
		}
		is, err := b.isSource(ctx, l.Peer, connections)
		if err != nil {
			return nil, fmt.Errorf("checking whether the link '%.255s' leads to the source: %w", l.Name, err)
		}
		if is {
			found = append(found, l)
		}
	}
	return found, nil
}

// isSource reports whether a link's remote is the source. It caches the source's connections by
// vhost. MQTT has no broker name, so a bridge is recognized by its address, or client ID.
func (b *Bridge) isSource(ctx context.Context, p *importapi.LinkPeer, connections map[string][]connection) (bool, error) {
	if b.handshakeName.Load() == nil {
		ch, err := b.There.Dialer.Open(ctx, p.Vhost)
		if err != nil {
			return false, err
		}
		_ = ch.Close() // only the handshake was needed
		ch.Drop()
	}
	if is := slices.Contains(b.sourceNames(p.Vhost), p.Cluster); is || !p.IsBridge() {
		return is, nil
	}
	listed, isListed := connections[p.Vhost]
	if source := (side{&b.There, there, p.Vhost}); !isListed {
		if err := source.get(ctx, source.path("vhosts", "connections"), &listed); err != nil && !isRefusal(err) {
			return false, err
		}
		connections[p.Vhost] = listed
	}
	return slices.ContainsFunc(listed, func(c connection) bool {
		properties, _ := c.Properties.(map[string]any)
		return properties["client_id"] == p.ClientID
	}), nil
}

// sourceNames returns the known values of LinkPeer.Cluster that mean the source.
func (b *Bridge) sourceNames(vhost string) (names []string) {
	names = b.There.Cluster.Names()
	if name := b.handshakeName.Load(); name != nil {
		names = append(names, *name)
	}
	for _, address := range b.MQTT {
		names = append(names, importapi.MQTTEndpoint(address, vhost))
	}
	return names
}

func (v *vhost) linksToSource(ctx context.Context) ([]Link, error) {
	return v.LinksToSource(ctx, func(vhost string) bool { return vhost == v.name })
}

func (v *vhost) checkLinks(ctx context.Context, views [2]*view) error {
	links, err := v.linksToSource(ctx)
	isBound := func(queue string) bool {
		q := views[here].queues[queue]
		return q != nil && q.Captures || views[here].feedersOf(queue) != "" || v.IsChosen(queue) && views[there].feedersOf(queue) != ""
	}
	for _, l := range links {
		if l.Peer.MayDuplicate(isBound) {
			return fatal{Err: LoopError{l}}
		}
	}
	return err
}

// stopLinks tells the node's links which broker is the source. It must precede all forwarding.
func (s *session) stopLinks(ctx context.Context) error {
	for _, name := range s.sourceNames(s.name) {
		s.planner.agreed.add(item(importapi.SourceItem(name)), true)
	}
	return s.planner.agreed.save(ctx)
}

// stopBridges sends the node any further names and addresses by which links reach the source. told
// belongs to the caller's goroutine.
func (s *session) stopBridges(reported *agreed) error {
	links, err := s.linksToSource(s.ctx)
	if err != nil {
		return err
	}
	for _, l := range links {
		reported.add(item(importapi.SourceItem(l.Peer.Cluster)), true)
	}
	for _, name := range s.There.Cluster.Names() {
		reported.add(item(importapi.SourceItem(name)), true)
	}
	return reported.save(s.ctx)
}

// pauseBlockedLinks pauses the links to the source before a migration ends. Such a link would
// otherwise resume, and its backlog would repeat the messages that the importer has forwarded. A
// link without a connection may lead to another broker, so it only causes a warning.
func (v *vhost) pauseBlockedLinks(ctx context.Context) error {
	links, err := v.links(ctx)
	for _, l := range links {
		if l.Peer == nil && l.Migrating == v.name {
			v.Warn(fmt.Sprintf("the link '%.255s' in vhost '%.255s' is paused or not connected; if it leads to the source, "+
				"its backlog would repeat the migration's messages, and grows until you run `polylog link delete`", l.Name, l.Vhost))
		}
		if l.Peer == nil || !l.Peer.IsBlocked || l.Peer.Vhost != v.name {
			continue
		}
		node := side{&v.Here, here, l.Vhost}
		if err := node.ask(ctx, http.MethodPost, node.path("polylog/links", l.Component, l.Name, "pause"), nil, nil); err != nil {
			return fmt.Errorf("pausing the link '%.255s': %w", l.Name, err)
		}
		v.Warn(fmt.Sprintf("paused the link '%.255s' in vhost '%.255s', whose backlog would repeat the migration's messages; "+
			"that backlog grows until you run `polylog link delete`", l.Name, l.Vhost))
	}
	return err
}
