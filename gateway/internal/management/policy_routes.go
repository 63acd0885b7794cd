package management

import "github.com/polylog-broker/polylog/viewlayer/access"

const policymaker = access.TagPolicymaker

// policyRoutes serve policies, limits and parameters. A route with the tag policymaker also needs a
// permission in the vhost, unless the caller is an administrator.
var policyRoutes = []route{
	{method: get, path: "policies", tag: anyUser, serve: ordinary.list},
	{method: get, path: "policies/{vhost}", tag: anyUser, serve: ordinary.list},
	{method: get, path: "policies/{vhost}/{name}", tag: anyUser, serve: ordinary.get},
	{method: put, path: "policies/{vhost}/{name}", tag: policymaker, serve: ordinary.put, long: true},
	{method: del, path: "policies/{vhost}/{name}", tag: policymaker, serve: ordinary.delete, long: true},
	{method: get, path: "operator-policies", tag: anyUser, serve: operator.list},
	{method: get, path: "operator-policies/{vhost}", tag: anyUser, serve: operator.list},
	{method: get, path: "operator-policies/{vhost}/{name}", tag: anyUser, serve: operator.get},
	{method: put, path: "operator-policies/{vhost}/{name}", tag: admin, serve: operator.put, long: true},
	{method: del, path: "operator-policies/{vhost}/{name}", tag: admin, serve: operator.delete, long: true},
	{method: get, path: "polylog/settings/{vhost}/{queue}", tag: anyUser, needs: queueRight(access.DescribeConfigs), serve: (*call).listSettings},

	{method: get, path: "vhost-limits", tag: anyUser, serve: (*call).listVhostLimits},
	{method: get, path: "vhost-limits/{vhost}", tag: anyUser, serve: (*call).listVhostLimits},
	{method: put, path: "vhost-limits/{vhost}/{name}", tag: admin, serve: (*call).putLimit},
	{method: del, path: "vhost-limits/{vhost}/{name}", tag: admin, serve: (*call).deleteLimit},
	{method: get, path: "user-limits", tag: admin, serve: (*call).listUserLimits},
	{method: get, path: "user-limits/{user}", tag: admin, serve: (*call).listUserLimits},
	{method: put, path: "user-limits/{user}/{name}", tag: admin, serve: (*call).putLimit},
	{method: del, path: "user-limits/{user}/{name}", tag: admin, serve: (*call).deleteLimit},

	{method: get, path: "parameters", tag: policymaker, serve: (*call).listParameters},
	{method: get, path: "parameters/{component}", tag: policymaker, serve: (*call).listParameters},
	{method: get, path: "parameters/{component}/{vhost}", tag: policymaker, serve: (*call).listParameters},
	{method: get, path: onParameter, tag: policymaker, serve: (*call).getParameter},
	{method: put, path: onParameter, tag: admin, serve: (*call).putParameter, long: true},
	{method: del, path: onParameter, tag: admin, serve: (*call).deleteParameter, long: true},
	{method: get, path: "global-parameters", tag: policymaker, serve: (*call).listGlobalParameters},
	{method: get, path: "global-parameters/{name}", tag: policymaker, serve: (*call).getGlobalParameter},
	{method: put, path: "global-parameters/{name}", tag: admin, serve: (*call).putGlobalParameter},
	{method: del, path: "global-parameters/{name}", tag: admin, serve: (*call).deleteGlobalParameter},
	{method: put, path: "cluster-name", tag: admin, serve: (*call).putClusterName},

	{method: get, path: "shovels", tag: monitor, serve: listLinks},
	{method: get, path: "shovels/{vhost}", tag: monitor, serve: listLinks},
	{method: get, path: "federation-links", tag: monitor, serve: listLinks},
	{method: get, path: "federation-links/{vhost}", tag: monitor, serve: listLinks},
}

const onParameter = "parameters/{component}/{vhost}/{name}"

// listLinks lists the shovels or federation links that run. The broker runs none.
func listLinks(*call) (any, error) { return list{}, nil }
