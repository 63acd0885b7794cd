package polylog

import (
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// noteSources records which of the copied settings were set on the topic itself at the source. Only
// an import from Kafka sends a replication factor.
func (c *call) noteSources(t *topic.Topic, requested *importapi.Topic, copied map[string]string) error {
	if requested.ReplicationFactor <= 0 {
		return nil
	}
	var explicit []string
	defaults := map[string]string{}
	for name := range copied {
		if slices.Contains(requested.Explicit, name) {
			explicit = append(explicit, name)
		}
		if value, has := requested.Defaults[name]; has && !topic.IsOwnSetting(name) {
			valid, _ := topic.ParseConfig(map[string]string{name: value}) // an invalid default is left out
			maps.Copy(defaults, valid)
		}
	}
	return c.Topics.NoteImport(c.Ctx, t, requested.ReplicationFactor, explicit, defaults)
}
