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
		b := &importapi.Binding{Source: "amq.topic", Destination: relayPrefix + topic, Key: key}
		changes = append(changes, change{there, bindingItem(b), object{binding: b}})
	}
	return changes
}

func TestARelaysKeyStaysUntilItsReplacementIsBound(t *testing.T) {
	t.Parallel()
	const mqtt = message.BridgeTopic
	views := [2]*view{{}, {}}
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
		"of another topic": {"orders", "", "dev.*", "dev.1 app.1", "app.1"},
	} {
		of := func(keys string) []change { return relayBindings(row.topic, keys) }
		var keys []string
		for _, c := range dueUnbinds(of(row.unwanted), of(row.refused), of(row.created), views) {
			keys = append(keys, c.binding.Key)
		}
		if !slices.Equal(keys, strings.Fields(row.want)) {
			t.Errorf("%s: the scan unbinds %q, want %q", name, keys, row.want)
		}
	}
}

func TestKeysSeparateBindingsOnlyOnExchangesThatRouteByKey(t *testing.T) {
	t.Parallel()
	v := &view{objects: map[item]object{}}
	for name, kind := range map[string]string{"events": "topic", "jobs": "direct", "direct": "fanout", "typed": "headers"} {
		v.objects[exchangeItem(name)] = object{exchange: &importapi.Exchange{Name: name, Type: kind}}
	}
	for source, want := range map[string]bool{
		"events": false, "jobs": false, "amq.topic": false, "amq.direct": false,
		"direct": true, "typed": true, "amq.fanout": true, "amq.match": true,
	} {
		waits := func(destination, key string) bool {
			bound := func(destination, key string) []change {
				return []change{{on: there, object: object{binding: &importapi.Binding{Source: source, Destination: destination, Key: key}}}}
			}
			return len(withoutReplaced(bound("q", "a"), bound(destination, key), [2]*view{v, v})) == 0
		}
		if got := waits("q", "b"); got != want {
			t.Errorf("%s: waits for a different key: %t", source, got)
		}
		if waits("other", "a") {
			t.Errorf("%s: a binding of another queue counts as a replacement", source)
		}
	}
}
