package eventtopic

import (
	"regexp"
	"slices"
	"strings"
)

const (
	// PairedMax limits the pairings, and the paired topics, of a vhost. One transaction must be able
	// to bind all topics of an exchange.
	PairedMax = 10_000
	// CutoverMax limits the topics of a cutover, whose conditions must fit into one transaction.
	CutoverMax = 250
	// WildcardsMax limits the wildcard topics of an exchange. Each is compared with all its keys.
	WildcardsMax = 500
	// nameMax leaves room for a suffix within Kafka's 249 bytes.
	nameMax = 240
)

var (
	illegal      = regexp.MustCompile(`[^\w.-]`)
	wildcardText = strings.NewReplacer("*", "any", "#", "all")
)

// legal returns a similar name that both AMQP and Kafka allow.
func legal(name string) string {
	if rest, isReserved := strings.CutPrefix(name, "amq."); isReserved {
		name = "amq-" + rest
	}
	name = illegal.ReplaceAllString(name, "-")
	return name[:min(len(name), nameMax)]
}

// Entry returns the usual name of the topic through which Kafka producers reach all of an
// exchange's bindings.
func Entry(exchange string) string { return legal("to." + exchange) }

// Wildcards maps topic names to those wildcard binding keys of an exchange that overlap no other
// key. An overlap with AnyKey disqualifies only AnyKey.
func Wildcards(exchange string, keys []string) map[string]string {
	keys = slices.Compact(slices.Sorted(slices.Values(keys)))
	split := make([][]string, len(keys))
	for i, key := range keys {
		split[i] = words(key)
	}
	overlapsOther := func(i int) bool {
		for j, other := range split {
			if j != i && keys[j] != AnyKey && wordsOverlap(split[i], other) {
				return true
			}
		}
		return false
	}
	byName, tried := map[string]string{}, 0
	for i, key := range keys {
		if IsLiteral(key) || tried == WildcardsMax {
			continue
		}
		tried++
		name := legal(exchange + "." + wildcardText.Replace(key))
		if _, isKey := slices.BinarySearch(keys, name); !isKey && byName[name] == "" && !overlapsOther(i) {
			byName[name] = key
		}
	}
	return byName
}
