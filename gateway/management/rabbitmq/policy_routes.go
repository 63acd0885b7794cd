package rabbitmq

import (
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

const policymaker = access.TagPolicymaker

// policyRoutes serve policies, limits and parameters. A route with the tag policymaker also needs a
// permission in the vhost, unless the caller is an administrator.
func policyRoutes(with binder) []api.Route {
	return []api.Route{
		{Method: get, Path: "policies", Tag: anyUser, Serve: with(ordinary.list)},
		{Method: get, Path: "policies/{vhost}", Tag: anyUser, Serve: with(ordinary.list)},
		{Method: get, Path: "policies/{vhost}/{name}", Tag: anyUser, Serve: with(ordinary.get)},
		{Method: put, Path: "policies/{vhost}/{name}", Tag: policymaker, Serve: with(ordinary.put), Long: true, DryRun: true},
		{Method: del, Path: "policies/{vhost}/{name}", Tag: policymaker, Serve: with(ordinary.delete), Long: true, DryRun: true},
		{Method: get, Path: "operator-policies", Tag: anyUser, Serve: with(operator.list)},
		{Method: get, Path: "operator-policies/{vhost}", Tag: anyUser, Serve: with(operator.list)},
		{Method: get, Path: "operator-policies/{vhost}/{name}", Tag: anyUser, Serve: with(operator.get)},
		{Method: put, Path: "operator-policies/{vhost}/{name}", Tag: admin, Serve: with(operator.put), Long: true, DryRun: true},
		{Method: del, Path: "operator-policies/{vhost}/{name}", Tag: admin, Serve: with(operator.delete), Long: true, DryRun: true},

		{Method: get, Path: "vhost-limits", Tag: anyUser, Serve: with((*call).listVhostLimits)},
		{Method: get, Path: "vhost-limits/{vhost}", Tag: anyUser, Serve: with((*call).listVhostLimits)},
		{Method: put, Path: "vhost-limits/{vhost}/{name}", Tag: admin, Serve: with((*call).putLimit)},
		{Method: del, Path: "vhost-limits/{vhost}/{name}", Tag: admin, Serve: with((*call).deleteLimit)},
		{Method: get, Path: "user-limits", Tag: admin, Serve: with((*call).listUserLimits)},
		{Method: get, Path: "user-limits/{user}", Tag: admin, Serve: with((*call).listUserLimits)},
		{Method: put, Path: "user-limits/{user}/{name}", Tag: admin, Serve: with((*call).putLimit)},
		{Method: del, Path: "user-limits/{user}/{name}", Tag: admin, Serve: with((*call).deleteLimit)},

		{Method: get, Path: "parameters", Tag: policymaker, Serve: with((*call).listParameters)},
		{Method: get, Path: "parameters/{component}", Tag: policymaker, Serve: with((*call).listParameters)},
		{Method: get, Path: "parameters/{component}/{vhost}", Tag: policymaker, Serve: with((*call).listParameters)},
		{Method: get, Path: onParameter, Tag: policymaker, Serve: with((*call).getParameter)},
		{Method: put, Path: onParameter, Tag: policymaker, Serve: with((*call).putParameter), Long: true},
		{Method: del, Path: onParameter, Tag: policymaker, Serve: with((*call).deleteParameter), Long: true},
		{Method: get, Path: "global-parameters", Tag: policymaker, Serve: with((*call).listGlobalParameters)},
		{Method: get, Path: "global-parameters/{name}", Tag: policymaker, Serve: with((*call).getGlobalParameter)},
		{Method: put, Path: "global-parameters/{name}", Tag: admin, Serve: with.fields((*call).putGlobalParameter)},
		{Method: del, Path: "global-parameters/{name}", Tag: admin, Serve: with((*call).deleteGlobalParameter)},
		{Method: put, Path: "cluster-name", Tag: admin, Serve: with.fields((*call).putClusterName)},

		{Method: get, Path: "shovels", Tag: monitor, Serve: with((*call).listShovels)},
		{Method: get, Path: "shovels/{vhost}", Tag: monitor, Serve: with((*call).listShovels)},
		{Method: get, Path: onShovel, Tag: monitor, Serve: with((*call).getShovel)},
		{Method: del, Path: onShovel, Tag: policymaker, Serve: with((*call).deleteShovel)},
		{Method: del, Path: onShovel + "/restart", Tag: policymaker, Serve: with((*call).restartShovel)},
		{Method: get, Path: "federation-links", Tag: monitor, Serve: with((*call).listFederationLinks)},
		{Method: get, Path: "federation-links/{vhost}", Tag: monitor, Serve: with((*call).listFederationLinks)},
	}
}

const onParameter, onShovel = "parameters/{component}/{vhost}/{name}", "shovels/vhost/{vhost}/{name}"
