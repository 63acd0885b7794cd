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
	const mqtt = message.BridgeTopic
	for name, row := range map[string]struct{ topic, created, refused, unwanted, want string }{
		"wider":            {mqtt, "dev.#", "", "dev.1 app.1", "dev.1 app.1"},
		"wider, refused":   {mqtt, "", "dev.#", "dev.1 dev.2 app.1", "app.1"},
		"any level":        {mqtt, "", "dev.*.temp", "dev.1.temp dev.1.load dev.1", "dev.1.load dev.1"},
		"parent level":     {mqtt, "", "yard.#", "yard yards", "yards"},
		"crossing":         {mqtt, "", "*.temp", "dev.* dev.load", "dev.load"},
		"many narrower":    {mqtt, strings.Repeat("dev.1 ", 900), "", "dev.# app.# #", "app.#"},
		"few narrower":     {mqtt, "dev.1 dev.2", "", "dev.# #", "dev.# #"},
		"one is refused":   {mqtt, "dev.1", "dev.2", "dev.# app.#", "app.#"},
		"others refused":   {mqtt, "dev.1", strings.Repeat("app.1 ", 900), "dev.#", "dev.#"},
		"many unbinds":     {mqtt, "b", "", strings.Repeat("a ", 900), strings.Repeat("a ", 1+spareUnbinds)},
		"of another topic": {"orders", "", "dev.1", "dev.#", "dev.#"},
	} {
		created := relayBindings(row.topic, row.created)
		p := relayPlan{bindings: slices.Concat(created, relayBindings(row.topic, row.refused)), unbinds: relayBindings(row.topic, row.unwanted)}
		var keys []string
		for _, c := range p.dueUnbinds(created) {
			keys = append(keys, c.binding.Key)
		}
		if !slices.Equal(keys, strings.Fields(row.want)) {
			t.Errorf("%s: the scan unbinds %q, want %q", name, keys, row.want)
		}
	}
}
