// Package bindingkey explains why the wildcards in a binding key have no effect.
package bindingkey

import (
	"fmt"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/exchange"
)

// Warning returns "" unless the key's wildcards may have no effect. kind is empty if the type of
// the exchange is unknown. remedy is the advice for a direct exchange.
func Warning(name string, kind exchange.Type, key, remedy string) string {
	isPartial := func(word string) bool { return len(word) > 1 && strings.ContainsAny(word, "#*") }
	switch {
	case !strings.ContainsAny(key, "#*"):
	case kind == exchange.Direct:
		return fmt.Sprintf("%q is a direct exchange, so %q matches only that exact routing key; %s", name, key, remedy)
	case kind != "" && kind != exchange.Topic:
	case slices.ContainsFunc(strings.Split(key, "."), isPartial):
		return fmt.Sprintf("%q has # or * inside a word, where it is not a wildcard; separate it with dots, as in order.#", key)
	case kind == "":
		return fmt.Sprintf("if the exchange is direct, %q matches only that exact routing key; in that case, %s", key, remedy)
	}
	return ""
}
