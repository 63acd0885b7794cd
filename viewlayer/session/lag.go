package session

import (
	"math"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Lag is how far a session is behind in a topic.
type Lag struct {
	Topic   *topic.Topic
	Records int64 // includes records that match none of its filters
}

// Lags returns the topics in which a session or one of its shared subscriptions was behind when it
// was last saved. A session that ends with its connection saves no position, so only its shared
// subscriptions count. The error may be ErrAbsent.
func (v *View) Lags(namespace, client string) (all []Lag, err error) {
	s, err := v.find(namespace, client)
	if err != nil {
		return nil, err
	}
	rs, err := v.rules()
	if err != nil {
		return nil, err
	}
	var filters []filter
	var homes []string
	for _, part := range v.parts(s) {
		if name, isFilter := strings.CutPrefix(part, filterPart); isFilter {
			if f, err := parseFilter(name); err == nil && (s.expiry > 0 || f.share != "") {
				filters, homes = append(filters, f), append(homes, rs.homes(f)...)
			}
		}
	}
	slices.Sort(homes)
	topics, err := v.reached(namespace, slices.Compact(homes))
	for _, t := range topics {
		lag := Lag{Topic: t}
		for _, sh := range t.Shards {
			lag.Records += v.lagIn(s.id, filters, rs, t, sh)
		}
		if lag.Records > 0 {
			all = append(all, lag)
		}
	}
	return all, err
}

// lagIn returns a lag in one topic. It is 0 if the topic has just been deleted.
func (v *View) lagIn(id sessionID, filters []filter, rs *ruleSet, t *topic.Topic, sh logstore.Shard) int64 {
	first, end, err := v.store.Bounds(sh)
	if err != nil || first == end {
		return 0
	}
	lowest, start := end, int64(math.MaxInt64)
	for _, f := range filters {
		switch {
		case !reachesAny(rs.homes(f), t):
		case f.share == "":
			start = min(start, rs.startOf(f, t, sh))
		default:
			lowest = min(lowest, v.lowestOfGroup(f.group(t.Namespace), sh, rs.startOf(f, t, sh)))
		}
	}
	if start != math.MaxInt64 {
		lowest = min(lowest, v.lowestOfSession(id, sh, start))
	}
	records, _ := v.store.LiveBetween(sh, max(lowest, first), end)
	return records
}
