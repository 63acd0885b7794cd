package main

const noSamples = "it asks for a queue's past depths (lengths_age), and only the overview has a history"

var rabbitHoleKnown = map[string]string{
	"PUT /parameters/shovel/{vhost}/{name}: declares a shovel using AMQP 1.0 protocol": "links do not speak AMQP 1.0",

	"GET /queues with arguments: returns decoded response":                         noSamples,
	"GET /queues/{vhost} with arguments: returns decoded response":                 noSamples,
	"feature flags: lists deprecated feature flags":                                "it wants the list not to be empty",
	"Global parameters: GET /api/global-parameters: returns all global parameters": "it counts the parameters that RabbitMQ keeps for itself",
}
