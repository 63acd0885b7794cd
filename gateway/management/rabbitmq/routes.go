// Package rabbitmq implements RabbitMQ's management API. Responses omit fields for which the broker
// has no value. Start with routes.go.
package rabbitmq

import (
	"net/http"
	"slices"

	"github.com/polylog-broker/polylog/gateway/management/definitions"
	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

const (
	get, put, post, del = http.MethodGet, http.MethodPut, http.MethodPost, http.MethodDelete

	anyUser, monitor, admin = access.TagManagement, access.TagMonitoring, access.TagAdministrator
)

type object = map[string]any

// call is a request with access to the cluster's statistics.
type call struct {
	*stats.Reader
	members, online []string // node names, cached by addMembers for all queues in a list
}

type binder func(func(*call) (any, error)) api.Handler

// fields binds a method that takes the request body as a JSON object.
func (with binder) fields(serve func(*call, *api.Fields) (any, error)) api.Handler {
	return with(func(c *call) (any, error) {
		f, err := c.Fields()
		if err != nil {
			return nil, err
		}
		return serve(c, f)
	})
}

// Routes returns the routes in matching order.
func Routes(s *stats.Stats) []api.Route {
	with := func(serve func(*call) (any, error)) api.Handler {
		return func(c *api.Call) (any, error) { return serve(&call{Reader: s.Reader(c)}) }
	}
	return slices.Concat(mainRoutes(with), policyRoutes(with))
}

func mainRoutes(with binder) []api.Route {
	return []api.Route{
		{Method: get, Path: "whoami", Tag: anyUser, Serve: with((*call).whoami), Local: true},
		{Method: get, Path: "users", Tag: admin, Serve: with((*call).listUsers)},
		{Method: get, Path: "users/without-permissions", Tag: admin, Serve: with((*call).listUsersWithoutPermissions)},
		{Method: post, Path: "users/bulk-delete", Tag: admin, Serve: with.fields((*call).deleteUsers), Long: true, DryRun: true},
		{Method: get, Path: "users/{user}", Tag: admin, Serve: with((*call).getUser)},
		{Method: put, Path: "users/{user}", Tag: admin, Serve: with.fields((*call).putUser), DryRun: true},
		{Method: del, Path: "users/{user}", Tag: admin, Serve: with((*call).deleteUser), DryRun: true},
		{Method: get, Path: "users/{user}/permissions", Tag: admin, Serve: with((*call).listPermissions)},
		{Method: get, Path: "users/{user}/topic-permissions", Tag: admin, Serve: with((*call).listTopicPermissions)},

		{Method: get, Path: "vhosts", Tag: anyUser, Serve: with((*call).listVhosts)},
		{Method: get, Path: "vhosts/{vhost}", Tag: anyUser, Serve: with((*call).getVhost)},
		{Method: put, Path: "vhosts/{vhost}", Tag: admin, Serve: with.fields((*call).putVhost), AnyVhost: true, Long: true},
		{Method: del, Path: "vhosts/{vhost}", Tag: admin, Serve: with((*call).deleteVhost), AnyVhost: true, Long: true, DryRun: true},
		{Method: post, Path: "vhosts/{vhost}/deletion/protection", Tag: admin, Serve: with(protectVhost(true))},
		{Method: del, Path: "vhosts/{vhost}/deletion/protection", Tag: admin, Serve: with(protectVhost(false))},
		{Method: get, Path: "vhosts/{vhost}/permissions", Tag: admin, Serve: with((*call).listPermissions)},
		{Method: get, Path: "vhosts/{vhost}/topic-permissions", Tag: admin, Serve: with((*call).listTopicPermissions)},

		{Method: get, Path: "permissions", Tag: admin, Serve: with((*call).listPermissions)},
		{Method: get, Path: "permissions/{vhost}/{user}", Tag: admin, Serve: with((*call).getPermission)},
		{Method: put, Path: "permissions/{vhost}/{user}", Tag: admin, Serve: with.fields((*call).putPermission), AnyVhost: true, DryRun: true},
		{Method: del, Path: "permissions/{vhost}/{user}", Tag: admin, Serve: with((*call).deletePermission), DryRun: true},
		{Method: get, Path: "topic-permissions", Tag: admin, Serve: with((*call).listTopicPermissions)},
		{Method: get, Path: "topic-permissions/{vhost}/{user}", Tag: admin, Serve: with((*call).getTopicPermissions)},
		{Method: put, Path: "topic-permissions/{vhost}/{user}", Tag: admin, Serve: with.fields((*call).putTopicPermission), AnyVhost: true, DryRun: true},
		{Method: del, Path: "topic-permissions/{vhost}/{user}", Tag: admin, Serve: with((*call).deleteTopicPermissions), DryRun: true},
		{Method: del, Path: "topic-permissions/{vhost}/{user}/{exchange}", Tag: admin, Serve: with((*call).deleteTopicPermissions), DryRun: true},

		{Method: get, Path: "queues", Tag: anyUser, Serve: with((*call).listQueues)},
		{Method: get, Path: "queues/{vhost}", Tag: anyUser, Serve: with((*call).listQueues)},
		{Method: get, Path: onQueue, Tag: anyUser, Needs: api.On("queue", access.Describe), Serve: with((*call).getQueue)},
		{Method: put, Path: onQueue, Tag: anyUser, Needs: api.On("queue", access.Create), Serve: with.fields((*call).putQueue)},
		{Method: del, Path: onQueue, Tag: anyUser, Needs: api.On("queue", access.Delete), Serve: with((*call).deleteQueue)},
		{Method: del, Path: onQueue + "/contents", Tag: anyUser, Needs: api.On("queue", access.Take), Serve: with((*call).purgeQueue)},
		{Method: post, Path: onQueue + "/get", Tag: anyUser, Needs: api.On("queue", access.Read), Serve: with.fields((*call).getMessages)},
		{Method: get, Path: onQueue + "/bindings", Tag: anyUser, Needs: api.On("queue", access.Describe), Serve: with((*call).listBindings)},

		{Method: get, Path: "exchanges", Tag: anyUser, Serve: with((*call).listExchanges)},
		{Method: get, Path: "exchanges/{vhost}", Tag: anyUser, Serve: with((*call).listExchanges)},
		{Method: get, Path: onExchange, Tag: anyUser, Needs: api.On("exchange", access.Describe), Serve: with((*call).getExchange)},
		{Method: put, Path: onExchange, Tag: anyUser, Needs: api.On("exchange", access.Create), Serve: with.fields((*call).putExchange)},
		{Method: del, Path: onExchange, Tag: anyUser, Needs: api.On("exchange", access.Delete), Serve: with((*call).deleteExchange)},
		{Method: post, Path: onExchange + "/publish", Tag: anyUser, Needs: api.On("exchange", access.Publish), Serve: with((*call).publish), BodyMax: publishMax, Awaits: true},
		{Method: get, Path: onExchange + "/bindings/source", Tag: anyUser, Needs: api.On("exchange", access.Describe), Serve: with((*call).listBindings)},
		{Method: get, Path: "exchanges/{vhost}/{destination}/bindings/destination", Tag: anyUser, Serve: with((*call).listBindings)},

		{Method: get, Path: "bindings", Tag: anyUser, Serve: with((*call).listBindings)},
		{Method: get, Path: "bindings/{vhost}", Tag: anyUser, Serve: with((*call).listBindings)},
		{Method: get, Path: toQueue, Tag: anyUser, Serve: with((*call).listBindings)},
		{Method: post, Path: toQueue, Tag: anyUser, Needs: bindRights("queue"), Serve: with.fields((*call).postBinding)},
		{Method: get, Path: toQueue + "/{key}", Tag: anyUser, Serve: with((*call).getBinding)},
		{Method: del, Path: toQueue + "/{key}", Tag: anyUser, Needs: bindRights("queue"), Serve: with((*call).deleteBinding)},
		{Method: get, Path: toExchange, Tag: anyUser, Serve: with((*call).listBindings)},
		{Method: post, Path: toExchange, Tag: anyUser, Needs: bindRights("destination"), Serve: with.fields((*call).postBinding)},
		{Method: get, Path: toExchange + "/{key}", Tag: anyUser, Serve: with((*call).getBinding)},
		{Method: del, Path: toExchange + "/{key}", Tag: anyUser, Needs: bindRights("destination"), Serve: with((*call).deleteBinding)},

		{Method: get, Path: "connections", Tag: anyUser, Serve: with(listOfNodes(stats.ConnectionList)), Local: true},
		{Method: get, Path: "vhosts/{vhost}/connections", Tag: anyUser, Serve: with(listOfNodes(stats.ConnectionList))},
		{Method: get, Path: "connections/username/{user}", Tag: anyUser, Serve: with(listOfNodes(stats.ConnectionList)), Local: true},
		{Method: del, Path: "connections/username/{user}", Tag: anyUser, Serve: with((*call).closeConnectionsOfUser), Local: true, Own: true},
		{Method: get, Path: "connections/{connection}", Tag: anyUser, Serve: with((*call).getConnection), Local: true},
		{Method: del, Path: "connections/{connection}", Tag: anyUser, Serve: with((*call).closeConnection), Local: true, Own: true},
		{Method: get, Path: "connections/{connection}/channels", Tag: anyUser, Serve: with((*call).listChannelsOfConnection), Local: true},
		{Method: get, Path: "channels", Tag: anyUser, Serve: with(listOfNodes(stats.ChannelList)), Local: true},
		{Method: get, Path: "vhosts/{vhost}/channels", Tag: anyUser, Serve: with(listOfNodes(stats.ChannelList))},
		{Method: get, Path: "channels/{channel}", Tag: anyUser, Serve: with((*call).getChannel), Local: true},
		{Method: get, Path: "consumers", Tag: anyUser, Serve: with(listOfNodes(stats.ConsumerList)), Local: true},
		{Method: get, Path: "consumers/{vhost}", Tag: anyUser, Serve: with(listOfNodes(stats.ConsumerList))},

		{Method: get, Path: "definitions", Tag: admin, Serve: definitions.Export, Long: true},
		{Method: get, Path: "definitions/{vhost}", Tag: admin, Serve: definitions.Export, Long: true},
		{Method: post, Path: "definitions", Tag: admin, Serve: with((*call).importDefinitions), BodyMax: definitions.FileMax, IsData: true, Long: true, DryRun: true},
		{Method: post, Path: "definitions/{vhost}", Tag: admin, Serve: with((*call).importDefinitions), BodyMax: definitions.FileMax, IsData: true, Long: true, DryRun: true},

		{Method: get, Path: "overview", Tag: anyUser, Serve: with((*call).overview), Local: true},
		{Method: get, Path: "cluster-name", Tag: anyUser, Serve: with((*call).clusterName), Local: true},
		{Method: get, Path: "feature-flags", Tag: anyUser, Serve: with((*call).featureFlags), Local: true},
		{Method: put, Path: "feature-flags/{flag}/enable", Tag: admin, Serve: with((*call).enableFeatureFlag), Local: true},
		{Method: get, Path: "deprecated-features", Tag: anyUser, Serve: with((*call).deprecatedFeatures), Local: true},
		{Method: get, Path: "deprecated-features/used", Tag: anyUser, Serve: with((*call).deprecatedFeatures), Local: true},
		{Method: get, Path: "nodes", Tag: monitor, Serve: with((*call).listNodes), Local: true},
		{Method: get, Path: "nodes/{node}", Tag: monitor, Serve: with((*call).getNode), Local: true},
		{Method: get, Path: "nodes/{node}/memory", Tag: monitor, Serve: with((*call).getNodeMemory), Local: true},
		{Method: get, Path: "aliveness-test/{vhost}", Tag: anyUser, Serve: with((*call).checkWrites), Local: true},
		{Method: get, Path: "healthchecks/node", Tag: anyUser, Serve: with((*call).checkReady), Local: true},
		{Method: get, Path: "health/checks/is-in-service", Tag: anyUser, Serve: with((*call).checkReady), Local: true},
		{Method: get, Path: "health/checks/ready-to-serve-clients", Tag: anyUser, Serve: with((*call).checkServing), Local: true},
		{Method: get, Path: "health/checks/below-node-connection-limit", Tag: anyUser, Serve: with((*call).checkConnectionLimit), Local: true},
		{Method: get, Path: "health/checks/alarms", Tag: anyUser, Serve: with((*call).checkAlarms), Local: true},
		{Method: get, Path: "health/checks/local-alarms", Tag: anyUser, Serve: with((*call).checkLocalAlarms), Local: true},
		{Method: get, Path: "health/checks/virtual-hosts", Tag: anyUser, Serve: with((*call).checkWrites), Local: true},
		{Method: get, Path: "health/checks/node-is-quorum-critical", Tag: anyUser, Serve: with((*call).checkQuorum), Local: true},
		{Method: get, Path: "health/checks/certificate-expiration/{within}/{unit}", Tag: anyUser, Serve: with((*call).checkCertificates), Local: true},
		{Method: get, Path: "health/checks/port-listener/{port}", Tag: anyUser, Serve: with((*call).checkPort), Local: true},
		{Method: get, Path: "health/checks/protocol-listener/{protocol}", Tag: anyUser, Serve: with((*call).checkProtocol), Local: true},
	}
}

const (
	onQueue    = "queues/{vhost}/{queue}"
	onExchange = "exchanges/{vhost}/{exchange}"
	toQueue    = "bindings/{vhost}/e/{exchange}/q/{queue}"
	toExchange = "bindings/{vhost}/e/{exchange}/e/{destination}"
)

func bindRights(destination string) []api.Need {
	return []api.Need{{Right: access.Bind, On: destination}, {Right: access.Read, On: "exchange"}}
}

func (c *call) importDefinitions() (any, error) { return definitions.Import(c.Call, c.Stats.Links) }
