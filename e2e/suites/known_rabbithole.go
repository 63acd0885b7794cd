package main

const (
	noPlugin  = "it needs shovels or federation"
	noSamples = "it asks for a queue's past depths (lengths_age), and only the overview has a history"
)

// withPluginSpecs adds the specs that fail on any broker without those two plugins.
func withPluginSpecs(known map[string]string) map[string]string {
	for _, name := range []string{
		"GET /api/parameters/federation-upstream: when there are upstreams: returns the list of upstreams",
		"GET /api/parameters/federation-upstream/{vhost}: when there are upstreams: returns the list of upstreams",
		"GET /api/parameters/federation-upstream/{vhost}/{upstream}: when the upstream exists: returns the upstream",
		"PUT /api/parameters/federation-upstream/{vhost}/{upstream}: when the upstream does not exist: creates the upstream",
		"PUT /api/parameters/federation-upstream/{vhost}/{upstream}: when the upstream exists: updates the upstream",
		"DELETE /api/parameters/federation-upstream/{vhost}/{name}: when the upstream exists: deletes the upstream",
		"GET /api/federation-links/{vhost}: when there are links: returns the list of links",
		"PUT /parameters/shovel/{vhost}/{name}: declares a shovel using AMQP 1.0 protocol",
		"PUT /parameters/shovel/{vhost}/{name}: declares a shovel",
		"PUT /parameters/shovel/{vhost}/{name}: declares a shovel with a numeric delete-after value",
		"GET /shovels/{vhost}: reports status of Shovels in target virtual host",
		"PUT /api/parameters/{component}/{vhost}/{name}: when the parameter does not exist: creates the parameter",
		"GET /api/parameters: when there are runtime parameters: returns the list of parameters",
	} {
		known[name] = noPlugin
	}
	return known
}

var rabbitHoleKnown = withPluginSpecs(map[string]string{
	"PUT /api/parameters/federation-upstream/{vhost}/{upstream}: when the upstream definition is bad: returns a 400 error response": noPlugin,

	"GET /queues with arguments: returns decoded response":                         noSamples,
	"GET /queues/{vhost} with arguments: returns decoded response":                 noSamples,
	"feature flags: lists deprecated feature flags":                                "it wants the list not to be empty",
	"Global parameters: GET /api/global-parameters: returns all global parameters": "it counts the parameters that RabbitMQ keeps for itself",
})
