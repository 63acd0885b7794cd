package sidebyside

import (
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

func relayBindings(topic, keys string) (changes []change) {
	for key := range strings.FieldsSeq(keys) {
		b := &importapi.Binding{Destination: relayPrefix + topic, Key: key}
		changes = append(changes, change{there, bindingItem(b), object{binding: b}})
	}
	return changes
}

func TestAKeyOfMQTTFiltersStaysUntilItsReplacementIsBound(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct{ topic, missing, unwanted, want string }{
		"wider":         {message.BridgeTopic, "dev.#", "dev.1 dev.2 app.1", "app.1"},
		"narrower":      {message.BridgeTopic, strings.Repeat("dev.1 ", 900), "dev.# app.# #", "app.#"},
		"few narrower":  {message.BridgeTopic, "dev.1 dev.2", "dev.# #", "dev.# #"},
		"bound":         {message.BridgeTopic, "", "dev.# dev.1", "dev.# dev.1"},
		"many":          {message.BridgeTopic, "b", strings.Repeat("a ", 900), strings.Repeat("a ", 1+spareUnbinds)},
		"another topic": {"orders", "dev.1", "dev.#", "dev.#"},
	} {
		p := relayPlan{bindings: relayBindings(row.topic, row.missing), unbinds: relayBindings(row.topic, row.unwanted)}
		var keys []string
		for _, c := range p.dueUnbinds() {
			keys = append(keys, c.binding.Key)
		}
		if !slices.Equal(keys, strings.Fields(row.want)) {
			t.Errorf("%s: the scan unbinds %q, want %q", name, keys, row.want)
		}
	}
}
