package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/importer"
)

// awaitSides calls meet. With Follow, it waits for a broker that is down or still starting.
func (r *RabbitMQ) awaitSides(ctx context.Context) error {
	if !r.Follow || r.DryRun {
		return r.meet(ctx)
	}
	return r.Persist(ctx, func() error {
		r.source = overview{}
		err := r.meet(ctx)
		isStarting := r.source.Node != "" && !r.source.HasNoStatistics && r.source.Product != polylog &&
			!slices.ContainsFunc(r.source.Listeners, func(l listener) bool { return strings.HasPrefix(l.Protocol, "amqp") })
		switch {
		case isStarting:
			return errors.New("the source has no listener for AMQP yet")
		case err == nil:
			return nil
		case isAway(err):
			return errors.New(err.Error()) // drop the wrapper, so that the error is not permanent
		}
		return importer.Permanent{Err: err}
	})
}

// isAway reports whether an error means that a broker is unreachable. It is false for a rejected
// certificate or password, which only the operator can fix.
func isAway(err error) bool {
	op, isOp := errors.AsType[*net.OpError](err)
	return isOp && op.Op != "remote error" || errors.Is(err, io.EOF) || errors.Is(err, context.DeadlineExceeded) ||
		importer.HasStatus(err, http.StatusServiceUnavailable)
}

const (
	noStreamProtocol = "Polylog does not speak RabbitMQ's stream protocol, so its clients must change to AMQP or Kafka"
	needsSTOMP       = "STOMP needs stomp.listen here"
	needsWebSTOMP    = "STOMP over WebSocket needs stomp.websocket here"
	noAMQPWebSocket  = "Polylog does not speak AMQP over WebSocket, so its clients cannot move"
	needsWebSocket   = "MQTT over WebSocket needs websocket.listen here"
	needsOAuth       = "tokens need the oauth settings here, which no import copies"
	pausesLinks      = "its dynamic shovels and upstreams are imported paused, and dial only what the setting remotes lists; static shovels are not imported"
)

// unservedListeners maps the prefix of a listener's protocol to the consequence of migrating.
var unservedListeners = map[string]string{
	"stream": noStreamProtocol, "stomp": needsSTOMP, "http/web-stomp": needsWebSTOMP, "https/web-stomp": needsWebSTOMP,
	"http/web-amqp": noAMQPWebSocket, "https/web-amqp": noAMQPWebSocket, "http/web-mqtt": needsWebSocket, "https/web-mqtt": needsWebSocket,
}

// servedBy maps a consequence to the Polylog listeners that prevent it.
var servedBy = map[string]string{
	"stomp": needsSTOMP, "stomp/ssl": needsSTOMP, "http/web-stomp": needsWebSTOMP, "https/web-stomp": needsWebSTOMP,
	"http/web-mqtt": needsWebSocket, "https/web-mqtt": needsWebSocket,
}

// pluginEffects maps the prefix of a plugin's name, without "rabbitmq_", to the consequence of
// migrating. The first match applies. An empty consequence means that Polylog does the same, or
// that no client needs the plugin.
var pluginEffects = [][2]string{
	{"stream", noStreamProtocol}, {"stomp", needsSTOMP}, {"web_stomp", needsWebSTOMP}, {"web_amqp", noAMQPWebSocket}, {"web_mqtt", needsWebSocket},
	{"shovel", pausesLinks}, {"federation", pausesLinks}, {"exchange_federation", pausesLinks}, {"queue_federation", pausesLinks},
	{"auth_backend_ldap", needsBackend["ldap"]}, {"auth_backend_http", needsBackend["http"]},
	{"auth_backend_oauth2", needsOAuth},
	{"auth_mechanism_ssl", "logins by certificate need the tls settings here, which no import copies"},
	{"auth_backend_cache", ""}, {"management", ""}, {"web_dispatch", ""}, {"prometheus", ""}, {"peer_discovery", ""}, {"top", ""},
	{"mqtt", ""}, {"random_exchange", ""}, {"amqp1_0", ""}, {"consistent_hash_exchange", ""}, {"delayed_message_exchange", ""}, {"message_deduplication", ""},
	{"", "Polylog has no such plugin"},
}

type sourceNode struct {
	Plugins []string `json:"enabled_plugins"`
}

// survey warns about the source's features that Polylog lacks, or provides only with a setting. The
// definitions do not show those.
func (r *RabbitMQ) survey(ctx context.Context) {
	if r.source.Product == polylog {
		r.warnOfBackends()
		return
	}
	if r.source.HasNoStatistics {
		r.WarnOnce("the source keeps no statistics, and so names neither its listeners nor its plugins; " +
			"look for the stream protocol, STOMP and LDAP with `rabbitmq-plugins list -e`")
	}
	if r.source.HasNoStatistics && r.Both {
		r.WarnOnce("without statistics the source does not show who polls with basic.get; name the queues that workers poll there with -there")
	}
	if r.isTenant {
		r.WarnOnce("the source's plugins and authentication methods were NOT checked, which needs the tag administrator")
		return
	}
	var nodes []sourceNode
	var users []struct{ Name string }
	var connections []struct{ User, Vhost, Protocol string }
	var logins struct {
		HasOAuth bool `json:"oauth_enabled"`
	}
	_ = r.askOnce(ctx, "auth", &logins) // RabbitMQ 3.10 may lack the route
	var err error
	if !r.source.HasNoStatistics {
		err = r.askOnce(ctx, "nodes?columns=enabled_plugins", &nodes)
	}
	if err := errors.Join(err, r.askOnce(ctx, "users", &users),
		r.askOnce(ctx, "connections?columns=user,vhost,protocol", &connections)); err != nil {
		r.WarnOnce("the source does not report its plugins and logins: %v", err)
		return
	}
	found := map[string][]string{} // keyed by consequence
	for _, l := range r.source.Listeners {
		for prefix, effect := range unservedListeners {
			if strings.HasPrefix(l.Protocol, prefix) {
				found[effect] = append(found[effect], fmt.Sprintf("the listener %s on port %s", l.Protocol, l.Port))
			}
		}
	}
	for _, n := range nodes {
		for _, plugin := range n.Plugins {
			i := slices.IndexFunc(pluginEffects, func(p [2]string) bool { return strings.HasPrefix(strings.TrimPrefix(plugin, "rabbitmq_"), p[0]) })
			found[pluginEffects[i][1]] = append(found[pluginEffects[i][1]], "the plugin "+plugin)
		}
	}
	if logins.HasOAuth {
		found[needsOAuth] = append(found[needsOAuth], "logins by OAuth 2")
	}
	isUser := map[string]bool{"": true, "none": true} // a shovel's direct connection has no user
	for _, u := range users {
		isUser[u.Name] = true
	}
	for _, c := range connections {
		if !r.Vhosts.Matches(c.Vhost) {
			continue
		}
		client := fmt.Sprintf("a client of user '%s' in vhost '%s'", c.User, c.Vhost)
		if !isUser[c.User] {
			found[notImported] = append(found[notImported], client)
		}
		for prefix, effect := range map[string]string{"stomp": needsSTOMP, "web stomp": needsWebSTOMP, "stream": noStreamProtocol} {
			if strings.HasPrefix(strings.ToLower(c.Protocol), prefix) {
				found[effect] = append(found[effect], client)
			}
		}
	}
	delete(found, "")
	r.backendsHere.revise(found)
	for _, l := range r.listenersHere {
		delete(found, servedBy[l.Protocol])
	}
	for _, effect := range slices.Sorted(maps.Keys(found)) {
		r.WarnOnce("%s; the source has %s", effect, importer.SomeOf(found[effect]))
	}
}
