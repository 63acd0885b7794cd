package rabbitmq

import (
	"slices"

	"github.com/polylog-broker/polylog/gateway/web/api"
)

// featureFlags lists the RabbitMQ feature flags that tools check. They cannot be disabled.
var featureFlags = [][2]string{
	{"implicit_default_bindings", "Every queue is bound to the default exchange"},
	{"quorum_queue", "Queues of the type quorum"},
	{"stream_queue", "Queues of the type stream"},
	{"virtual_host_metadata", "Descriptions and tags of vhosts"},
}

func (c *call) featureFlags() (any, error) {
	return api.ListOf(featureFlags, func(flag [2]string) object {
		return object{
			"name": flag[0], "desc": flag[1], "doc_url": "", "state": "enabled", "stability": "required", "provided_by": "polylog",
			"require_level": "hard", "experiment_level": "supported", "callbacks": []string{},
		}
	}), nil
}

// enableFeatureFlag succeeds for the flags that are listed, because those are enabled already.
func (c *call) enableFeatureFlag() (any, error) {
	if !slices.ContainsFunc(featureFlags, func(flag [2]string) bool { return flag[0] == c.Path["flag"] }) {
		return nil, api.BadRequest("unsupported")
	}
	return api.NoContent, nil
}

// deprecatedFeatures is empty, because the broker has deprecated nothing.
func (c *call) deprecatedFeatures() (any, error) { return api.List{}, nil }
