package polylog

import (
	"fmt"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/logstore/upgrade"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// noteSources records which of the copied settings were set on the topic itself at the source. Only
// an import from Kafka sends a replication factor, and older importers send none.
func (c *call) noteSources(t *topic.Topic, wish *importapi.Topic, copied map[string]string) error {
	if wish.ReplicationFactor <= 0 || !c.Store.AllHaveRevision(revision.SettingSources) {
		return nil // toolWarnings reports the revision
	}
	var explicit []string
	defaults := map[string]string{}
	for name := range copied {
		if slices.Contains(wish.Explicit, name) {
			explicit = append(explicit, name)
		}
		if value, has := wish.Defaults[name]; has && !topic.IsOwnSetting(name) {
			valid, _ := topic.ParseConfig(map[string]string{name: value}) // an invalid default is left out
			maps.Copy(defaults, valid)
		}
	}
	return c.Topics.NoteImport(c.Ctx, t, wish.ReplicationFactor, explicit, defaults)
}

// toolWarnings says what the tools that manage the source's topics could destroy here.
func (c *call) toolWarnings(wish *importapi.Topic) (warnings []string) {
	if obstacle := upgrade.Obstacle(c.Store, revision.SettingSources); obstacle != "" && len(wish.Defaults) > 0 {
		warnings = append(warnings, fmt.Sprintf("the source's default retention becomes a setting of each topic, which Terraform "+
			"and topic operators remove: declare it in their files, or pause them until %s", obstacle))
	}
	return warnings
}
