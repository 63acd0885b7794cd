package definitions

import (
	"maps"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// warnOfSharedVhosts recommends kafka.protect_queues if the file has queues for a vhost with topics
// that were imported from Kafka.
func (im *importing) warnOfSharedVhosts() {
	vhosts := map[string]bool{}
	for queue := range im.queues {
		vhosts[queue.vhost] = true
	}
	isFromKafka := func(t *topic.Topic) bool { return strings.HasPrefix(im.Topics.ImportSource(t), importapi.KafkaSource) }
	for _, vhost := range slices.Sorted(maps.Keys(vhosts)) {
		topics, _ := im.Topics.List(vhost) // the advice is optional
		if slices.ContainsFunc(topics, isFromKafka) {
			im.warn("%s", importapi.SharedVhost(vhost))
		}
	}
}
