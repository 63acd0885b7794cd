package harness

import (
	"slices"
	"strings"
)

// EagerTiers returns the environment of a broker that moves every record to a directory at once,
// however few there are.
func EagerTiers(bucket string) []string {
	return []string{
		"POLYLOG_TIER_URL=" + bucket, "POLYLOG_TIER_DEFAULT=true",
		"POLYLOG_TIER_LOCAL_TIME=0s", "POLYLOG_TIER_OBJECT_MIN=1",
	}
}

// RemoveTierEnv takes all tier settings out of the environment of the broker's next starts.
func (b *Broker) RemoveTierEnv() {
	b.env = slices.DeleteFunc(slices.Clone(b.env), func(v string) bool { return strings.HasPrefix(v, "POLYLOG_TIER_") })
}
