package metrics

import (
	"net/http"
	"slices"
	"strings"
)

// families maps the values of RabbitMQ's parameter "family" to per-object metrics.
var families = map[string][]string{
	"queue_coarse_metrics": {"queue_messages", "queue_messages_ready", "queue_messages_unacked"},
	"queue_consumer_count": {"queue_consumers"},
	"queue_metrics":        {"queue_consumers", "queue_messages_bytes"},
	"queue_delivery_metrics": {
		"queue_get_ack_total", "queue_get_total", "queue_get_empty_total", "queue_messages_acked_total",
		"queue_messages_delivered_ack_total", "queue_messages_delivered_total", "queue_messages_redelivered_total",
	},
	"exchange_metrics": {"exchange_messages_published_total"},
}

// WriteDetailed responds like RabbitMQ's /metrics/detailed, which ignores unknown families.
func (o *Objects) WriteDetailed(w http.ResponseWriter, wanted []string) {
	rows := []objectRow{identityOf("detailed")}
	for _, r := range objectRows {
		name := strings.TrimPrefix(r.Name, "rabbitmq_")
		if slices.ContainsFunc(wanted, func(family string) bool { return slices.Contains(families[family], name) }) {
			r.Name = "rabbitmq_detailed_" + name
			rows = append(rows, r)
		}
	}
	// A Kafka topic or a moved queue has records and no AMQP consumer, so it would always alert.
	queues := *o
	queues.Queues = slices.DeleteFunc(slices.Clone(o.Queues), func(q Queue) bool {
		return !q.Topic.IsQueue() && !q.Topic.IsDeclared() || q.Topic.MovedTo != ""
	})
	queues.write(w, rows)
}
