package sidebyside

import (
	"time"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

// The migration gate must also know the queues whose messages the bridge does not forward.

const (
	// departedTime is how long a queue keeps its row after it was deleted with its last client, and
	// departedMax bounds such rows. Many of these queues have random names.
	departedTime, departedMax = time.Hour, 500
	// publisherTime is how long a verdict mentions traffic at the source. It covers daily jobs.
	publisherTime = 25 * time.Hour
)

const excludedReason = "-queues or -except-queues excludes it; restart the importer with it included"

// omittedIn lists the source's queues that are not joined. The bridge's caller computes the
// verdicts of streams.
func (v *vhost) omittedIn(source *view) (all []importapi.Omission) {
	for name, c := range source.classes {
		if c != unjoined || IsOwn(name) {
			continue
		}
		o := importapi.Omission{Kind: "queue", Vhost: v.name, Name: name}
		if source.hasStream(name) {
			o.Kind = "stream"
		}
		switch {
		case !v.IsChosen(name):
			o.IsExcluded, o.Reason = true, excludedReason
		case o.Kind == "stream":
			continue
		case isOfMQTT(name):
			o.Reason = "this MQTT session gets nothing that is published at Polylog; migrate its client and delete it, or name it in -except-queues"
		default:
			o.Reason = "the importer does not support its queue type; drain and delete it, or name it in -except-queues"
		}
		all = append(all, o)
	}
	return all
}

// excludedTopics lists the bound topics for which the operator wants no relay.
func (v *vhost) excludedTopics(views [2]*view) (all []importapi.Omission) {
	for _, t := range views[here].boundTopics {
		if !v.IsChosen(t.Name) && views[there].classes[t.Name] == absent {
			all = append(all, importapi.Omission{Kind: "topic", Vhost: v.name, Name: t.Name, IsExcluded: true, Reason: excludedReason})
		}
	}
	return all
}

// These methods are called with vhost.mu held.

// noteDeparture keeps a row for a queue that was deleted because its clients have stopped. Their
// deployment checks the migration gate at exactly that time.
func (v *vhost) noteDeparture(q *queue) {
	if !q.isAutoDelete && q.expires == 0 {
		return
	}
	v.departed[q.name] = time.Now()
	if len(v.departed) > departedMax {
		oldest := q.name
		for name, at := range v.departed {
			if at.Before(v.departed[oldest]) {
				oldest = name
			}
		}
		delete(v.departed, oldest)
	}
}

func (v *vhost) departedRows() (rows []importapi.Row) {
	for name, at := range v.departed {
		if v.queues[name] != nil || time.Since(at) > departedTime {
			delete(v.departed, name)
			continue
		}
		row := importapi.Row{Kind: "queue", Name: name, Verdict: importapi.MayMove, Reason: "it was deleted after its last use, so its clients must declare it again"}
		if policy := v.policyBlocker(name); policy != "" {
			row.Withhold(policy)
		}
		if len(v.queues)+len(rows) < importapi.RowsMax { // the row must not displace an existing queue's
			rows = append(rows, row)
		}
	}
	return rows
}

// traffic detects publishers at the source by their messages, because RabbitMQ's list of
// connections misses a client that connects for each message.
type traffic struct {
	isKnown   bool
	total     int64 // the highest sum of the queue depth at the source and the messages forwarded from it
	forwarded int64 // messages forwarded as of the previous count, so that no message is in both terms of the sum
	published time.Time
}

// noteTraffic updates the traffic after a count at the source.
func (q *queue) noteTraffic(at time.Time) {
	t, forwarded := &q.traffic, q.crossed[here].Load()
	// Requeued messages, and those that the importer itself publishes, would look like new ones.
	isComparable := q.counts[there].exists && q.counts[there].consumers == 0 && q.flow != flow{true, here}
	switch depth := q.counts[there].ready; {
	case !t.isKnown || !isComparable:
		t.total = depth + forwarded
	case depth+t.forwarded > t.total:
		t.total, t.published = depth+t.forwarded, at
	case depth == 0 && forwarded == t.forwarded && (q.pump == nil || q.pump.isIdle()): // some messages may have expired
		t.total = forwarded
	}
	t.isKnown, t.forwarded = isComparable, forwarded
}
