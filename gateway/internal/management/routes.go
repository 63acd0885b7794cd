package management

import (
	"net/http"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// route is a method on a path, with what a caller needs for it.
//
// If the path has the wildcard {vhost}, the vhost must exist. The caller must be able to enter it,
// except that the tag monitoring is enough for a route that needs no right but describe.
type route struct {
	method, path string
	tag          string
	needs        []need
	serve        func(*call) (answer any, err error)

	bodyMax  int64 // 0: the constant bodyMax
	anyVhost bool  // the vhost need not exist
	local    bool  // the route also answers while the cluster has no majority
	own      bool  // the route changes only what is the caller's own, unless that is an administrator
	dryRun   bool  // the route honours a dry run; other routes that write refuse it
	isData   bool  // the route refuses a body that is not its file or list, in which "dry" is just a word
	long     bool  // the route may take longTimeout
}

// need is a right on the queue or exchange that a wildcard of the path names.
type need struct {
	right access.Right
	on    string // "queue", or the wildcard of an exchange
}

const (
	get, put, post, del = http.MethodGet, http.MethodPut, http.MethodPost, http.MethodDelete

	anyUser, monitor, admin = access.TagManagement, access.TagMonitoring, access.TagAdministrator
)

// routes are tried in order.
var routes = slices.Concat(rabbitMQRoutes, policyRoutes, ownRoutes)

var rabbitMQRoutes = []route{
	{method: get, path: "whoami", tag: anyUser, serve: (*call).whoami, local: true},
	{method: get, path: "users", tag: admin, serve: (*call).listUsers},
	{method: get, path: "users/without-permissions", tag: admin, serve: (*call).listUsersWithoutPermissions},
	{method: post, path: "users/bulk-delete", tag: admin, serve: (*call).deleteUsers, long: true},
	{method: get, path: "users/{user}", tag: admin, serve: (*call).getUser},
	{method: put, path: "users/{user}", tag: admin, serve: (*call).putUser},
	{method: del, path: "users/{user}", tag: admin, serve: (*call).deleteUser},
	{method: get, path: "users/{user}/permissions", tag: admin, serve: (*call).listPermissions},
	{method: get, path: "users/{user}/topic-permissions", tag: admin, serve: (*call).listTopicPermissions},
	{method: http.MethodPatch, path: "polylog/users/{user}", tag: admin, serve: (*call).patchUser},

	{method: get, path: "vhosts", tag: anyUser, serve: (*call).listVhosts},
	{method: get, path: "vhosts/{vhost}", tag: anyUser, serve: (*call).getVhost},
	{method: put, path: "vhosts/{vhost}", tag: admin, serve: (*call).putVhost, anyVhost: true, long: true},
	{method: del, path: "vhosts/{vhost}", tag: admin, serve: (*call).deleteVhost, long: true},
	{method: post, path: "vhosts/{vhost}/deletion/protection", tag: admin, serve: protectVhost(true)},
	{method: del, path: "vhosts/{vhost}/deletion/protection", tag: admin, serve: protectVhost(false)},
	{method: get, path: "vhosts/{vhost}/permissions", tag: admin, serve: (*call).listPermissions},
	{method: get, path: "vhosts/{vhost}/topic-permissions", tag: admin, serve: (*call).listTopicPermissions},

	{method: get, path: "permissions", tag: admin, serve: (*call).listPermissions},
	{method: get, path: "permissions/{vhost}/{user}", tag: admin, serve: (*call).getPermission},
	{method: put, path: "permissions/{vhost}/{user}", tag: admin, serve: (*call).putPermission, anyVhost: true},
	{method: del, path: "permissions/{vhost}/{user}", tag: admin, serve: (*call).deletePermission},
	{method: get, path: "topic-permissions", tag: admin, serve: (*call).listTopicPermissions},
	{method: get, path: "topic-permissions/{vhost}/{user}", tag: admin, serve: (*call).getTopicPermissions},
	{method: put, path: "topic-permissions/{vhost}/{user}", tag: admin, serve: (*call).putTopicPermission, anyVhost: true},
	{method: del, path: "topic-permissions/{vhost}/{user}", tag: admin, serve: (*call).deleteTopicPermissions},
	{method: del, path: "topic-permissions/{vhost}/{user}/{exchange}", tag: admin, serve: (*call).deleteTopicPermissions},
	{method: get, path: "polylog/mosquitto-acl/{vhost}", tag: admin, serve: (*call).getMQTTACL},
	{method: put, path: "polylog/mosquitto-acl/{vhost}", tag: admin, serve: (*call).putMQTTACL, bodyMax: MosquittoFileMax, isData: true, long: true},
	{method: del, path: "polylog/mosquitto-acl/{vhost}", tag: admin, serve: (*call).deleteMQTTACL},
	{method: post, path: "polylog/mosquitto-users", tag: admin, serve: (*call).importPasswords, bodyMax: MosquittoFileMax, isData: true, long: true},

	{method: get, path: "queues", tag: anyUser, serve: (*call).listQueues},
	{method: get, path: "queues/{vhost}", tag: anyUser, serve: (*call).listQueues},
	{method: get, path: onQueue, tag: anyUser, needs: queueRight(access.Describe), serve: (*call).getQueue},
	{method: put, path: onQueue, tag: anyUser, needs: queueRight(access.Create), serve: (*call).putQueue},
	{method: del, path: onQueue, tag: anyUser, needs: queueRight(access.Delete), serve: (*call).deleteQueue},
	{method: del, path: onQueue + "/contents", tag: anyUser, needs: queueRight(access.Take), serve: (*call).purgeQueue},
	{method: post, path: onQueue + "/get", tag: anyUser, needs: queueRight(access.Read), serve: (*call).getMessages},
	{method: get, path: onQueue + "/bindings", tag: anyUser, needs: queueRight(access.Describe), serve: (*call).listBindings},

	{method: get, path: "exchanges", tag: anyUser, serve: (*call).listExchanges},
	{method: get, path: "exchanges/{vhost}", tag: anyUser, serve: (*call).listExchanges},
	{method: get, path: onExchange, tag: anyUser, needs: exchangeRight(access.Describe), serve: (*call).getExchange},
	{method: put, path: onExchange, tag: anyUser, needs: exchangeRight(access.Create), serve: (*call).putExchange},
	{method: del, path: onExchange, tag: anyUser, needs: exchangeRight(access.Delete), serve: (*call).deleteExchange},
	{method: post, path: onExchange + "/publish", tag: anyUser, needs: exchangeRight(access.Publish), serve: (*call).publish, bodyMax: publishMax},
	{method: get, path: onExchange + "/bindings/source", tag: anyUser, needs: exchangeRight(access.Describe), serve: (*call).listBindings},
	{method: get, path: "exchanges/{vhost}/{destination}/bindings/destination", tag: anyUser, serve: (*call).listBindings},

	{method: get, path: "bindings", tag: anyUser, serve: (*call).listBindings},
	{method: get, path: "bindings/{vhost}", tag: anyUser, serve: (*call).listBindings},
	{method: get, path: toQueue, tag: anyUser, serve: (*call).listBindings},
	{method: post, path: toQueue, tag: anyUser, needs: bindRights("queue"), serve: (*call).postBinding},
	{method: get, path: toQueue + "/{key}", tag: anyUser, serve: (*call).getBinding},
	{method: del, path: toQueue + "/{key}", tag: anyUser, needs: bindRights("queue"), serve: (*call).deleteBinding},
	{method: get, path: toExchange, tag: anyUser, serve: (*call).listBindings},
	{method: post, path: toExchange, tag: anyUser, needs: bindRights("destination"), serve: (*call).postBinding},
	{method: get, path: toExchange + "/{key}", tag: anyUser, serve: (*call).getBinding},
	{method: del, path: toExchange + "/{key}", tag: anyUser, needs: bindRights("destination"), serve: (*call).deleteBinding},

	{method: get, path: "connections", tag: anyUser, serve: listOfNodes(connectionList), local: true},
	{method: get, path: "vhosts/{vhost}/connections", tag: anyUser, serve: listOfNodes(connectionList)},
	{method: get, path: "connections/username/{user}", tag: anyUser, serve: listOfNodes(connectionList), local: true},
	{method: del, path: "connections/username/{user}", tag: anyUser, serve: (*call).closeConnectionsOfUser, local: true, own: true},
	{method: get, path: "connections/{connection}", tag: anyUser, serve: (*call).getConnection, local: true},
	{method: del, path: "connections/{connection}", tag: anyUser, serve: (*call).closeConnection, local: true, own: true},
	{method: get, path: "connections/{connection}/channels", tag: anyUser, serve: (*call).listChannelsOfConnection, local: true},
	{method: get, path: "channels", tag: anyUser, serve: listOfNodes(channelList), local: true},
	{method: get, path: "vhosts/{vhost}/channels", tag: anyUser, serve: listOfNodes(channelList)},
	{method: get, path: "channels/{channel}", tag: anyUser, serve: (*call).getChannel, local: true},
	{method: get, path: "consumers", tag: anyUser, serve: listOfNodes(consumerList), local: true},
	{method: get, path: "consumers/{vhost}", tag: anyUser, serve: listOfNodes(consumerList)},

	{method: get, path: "definitions", tag: admin, serve: (*call).export, long: true},
	{method: get, path: "definitions/{vhost}", tag: admin, serve: (*call).export, long: true},
	{method: post, path: "definitions", tag: admin, serve: (*call).importDefinitions, bodyMax: DefinitionsMax, isData: true, long: true, dryRun: true},
	{method: post, path: "definitions/{vhost}", tag: admin, serve: (*call).importDefinitions, bodyMax: DefinitionsMax, isData: true, long: true, dryRun: true},

	{method: get, path: "overview", tag: anyUser, serve: (*call).overview, local: true},
	{method: get, path: "cluster-name", tag: anyUser, serve: (*call).clusterName, local: true},
	{method: get, path: "feature-flags", tag: anyUser, serve: (*call).featureFlags, local: true},
	{method: put, path: "feature-flags/{flag}/enable", tag: admin, serve: (*call).enableFeatureFlag, local: true},
	{method: get, path: "deprecated-features", tag: anyUser, serve: (*call).deprecatedFeatures, local: true},
	{method: get, path: "deprecated-features/used", tag: anyUser, serve: (*call).deprecatedFeatures, local: true},
	{method: get, path: "nodes", tag: monitor, serve: (*call).listNodes, local: true},
	{method: get, path: "nodes/{node}", tag: monitor, serve: (*call).getNode, local: true},
	{method: get, path: "nodes/{node}/memory", tag: monitor, serve: (*call).getNodeMemory, local: true},
	{method: get, path: "aliveness-test/{vhost}", tag: anyUser, serve: (*call).checkWrites, local: true},
	{method: get, path: "healthchecks/node", tag: anyUser, serve: (*call).checkReady, local: true},
	{method: get, path: "health/checks/is-in-service", tag: anyUser, serve: (*call).checkReady, local: true},
	{method: get, path: "health/checks/ready-to-serve-clients", tag: anyUser, serve: (*call).checkServing, local: true},
	{method: get, path: "health/checks/below-node-connection-limit", tag: anyUser, serve: (*call).checkConnectionLimit, local: true},
	{method: get, path: "health/checks/alarms", tag: anyUser, serve: (*call).checkAlarms, local: true},
	{method: get, path: "health/checks/local-alarms", tag: anyUser, serve: (*call).checkLocalAlarms, local: true},
	{method: get, path: "health/checks/virtual-hosts", tag: anyUser, serve: (*call).checkWrites, local: true},
	{method: get, path: "health/checks/node-is-quorum-critical", tag: anyUser, serve: (*call).checkQuorum, local: true},
	{method: get, path: "health/checks/certificate-expiration/{within}/{unit}", tag: anyUser, serve: (*call).checkCertificates, local: true},
	{method: get, path: "health/checks/port-listener/{port}", tag: anyUser, serve: (*call).checkPort, local: true},
	{method: get, path: "health/checks/protocol-listener/{protocol}", tag: anyUser, serve: (*call).checkProtocol, local: true},
}

const (
	onQueue    = "queues/{vhost}/{queue}"
	onExchange = "exchanges/{vhost}/{exchange}"
	toQueue    = "bindings/{vhost}/e/{exchange}/q/{queue}"
	toExchange = "bindings/{vhost}/e/{exchange}/e/{destination}"
)

func queueRight(r access.Right) []need    { return []need{{r, "queue"}} }
func exchangeRight(r access.Right) []need { return []need{{r, "exchange"}} }

func bindRights(destination string) []need {
	return []need{{access.Bind, destination}, {access.Read, "exchange"}}
}

// match returns the values of the wildcards if the parts are the route's path. Only the name of an
// exchange may be empty: for the table of access, an empty user or vhost stands for all.
func (rt *route) match(parts []string) (values map[string]string, ok bool) {
	if strings.Count(rt.path, "/") != len(parts)-1 {
		return nil, false
	}
	values = map[string]string{}
	for i, want := range strings.Split(rt.path, "/") {
		name, isWildcard := strings.CutPrefix(want, "{")
		if !isWildcard && want != parts[i] || parts[i] == "" && (want != "{exchange}" || i == len(parts)-1) {
			return nil, false
		}
		if isWildcard {
			values[strings.TrimSuffix(name, "}")] = parts[i]
		}
	}
	return values, true
}

// Patterns returns "METHOD /path" for each route.
func Patterns() (all []string) {
	for _, rt := range routes {
		all = append(all, rt.method+" "+Prefix+rt.path)
	}
	return all
}
