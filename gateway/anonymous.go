package gateway

import (
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/config"
)

// anonymousAccess describes a protocol that can admit clients without a login. The warnings and
// the hardening advice come from these entries of the protocol table.
type anonymousAccess struct {
	title string // the protocol's name in messages
	key   string // the setting that controls the access
}

// isDefault reports whether the operator has left the setting at its default.
func (a anonymousAccess) isDefault(c *config.Config) bool {
	return c.Set()[a.key] == "" || a.key == "kafka.anonymous" && c.Kafka.Anonymous == "auto"
}

// anonymousKeys returns all settings that can admit clients without a login.
func anonymousKeys() (keys []string) {
	for _, p := range protocolTable() {
		if key := p.anonymous.key; key != "" && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// withAnonymousKeys replaces {anonymous} in a problem's step with the list of those settings.
func withAnonymousKeys(step string) string {
	before, after, found := strings.Cut(step, "{anonymous}")
	if !found {
		return step
	}
	keys := anonymousKeys()
	last := len(keys) - 1
	return before + strings.Join(keys[:last], ", ") + " and " + keys[last] + after
}
