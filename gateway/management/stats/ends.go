package stats

import (
	"cmp"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/logstore/direct"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Account summarizes the outcomes of a topic's messages, the reasons for requeues, and the readers
// that missed records. Nodes exchange the reasons by name, so that a release can show a reason that
// it does not know.
type Account struct {
	Ends   []End  `json:"ends,omitempty"`
	Misses []Miss `json:"misses,omitempty"`
	// Returns counts the requeued deliveries, by reason.
	Returns map[string]int64 `json:"returns,omitempty"`
	// Written holds the bytes that clients have sent to a direct topic, by write path.
	Written map[string]int64 `json:"written_bytes,omitempty"`
	// UploadMillis is how long the last uploads took, on the slowest node that has such bytes.
	UploadMillis int64 `json:"upload_ms,omitempty"`
	// CountedSince is since when all responding nodes have been counting, in Unix ms.
	CountedSince int64 `json:"counted_since_ms,omitempty"`
	// Groupless are the client ids of the Kafka consumers for which the topic does not keep records.
	Groupless []string `json:"groupless,omitempty"`
}

// End counts the messages with one reason and one outcome.
type End struct {
	Reason   string `json:"reason"`
	Outcome  string `json:"outcome"`
	Messages int64  `json:"messages"`
}

// Miss counts the deleted records that one kind of reader has skipped.
type Miss struct {
	Reader   string `json:"reader"`
	Messages int64  `json:"messages"`
}

// AccountOf sums what the nodes have counted since they started. It omits nodes that do not
// respond, or whose release does not count outcomes.
func (c *Reader) AccountOf(t *topic.Topic) (sum Account) {
	for _, r := range c.Ask(Question{Account: &t.ID}) {
		sum.CountedSince = max(sum.CountedSince, r.Account.CountedSince)
		sum.Groupless = append(sum.Groupless, r.Account.Groupless...)
		for _, e := range r.Account.Ends {
			isSame := func(o End) bool { return o.Reason == e.Reason && o.Outcome == e.Outcome }
			if i := slices.IndexFunc(sum.Ends, isSame); i >= 0 {
				sum.Ends[i].Messages += e.Messages
			} else {
				sum.Ends = append(sum.Ends, e)
			}
		}
		for reason, n := range r.Account.Returns {
			addTo(&sum.Returns, reason, n)
		}
		for way, bytes := range r.Account.Written {
			addTo(&sum.Written, way, bytes)
		}
		sum.UploadMillis = max(sum.UploadMillis, r.Account.UploadMillis)
		for _, m := range r.Account.Misses {
			if i := slices.IndexFunc(sum.Misses, func(o Miss) bool { return o.Reader == m.Reader }); i >= 0 {
				sum.Misses[i].Messages += m.Messages
			} else {
				sum.Misses = append(sum.Misses, m)
			}
		}
	}
	// Sort, so that every node returns the same order.
	slices.SortFunc(sum.Ends, func(a, b End) int { return cmp.Or(cmp.Compare(a.Reason, b.Reason), cmp.Compare(a.Outcome, b.Outcome)) })
	slices.SortFunc(sum.Misses, func(a, b Miss) int { return cmp.Compare(a.Reader, b.Reader) })
	slices.Sort(sum.Groupless)
	sum.Groupless = slices.Compact(sum.Groupless)
	return sum
}

func addTo(counts *map[string]int64, name string, n int64) {
	if *counts == nil {
		*counts = map[string]int64{}
	}
	(*counts)[name] += n
}

func (st *Stats) ownAccount(id topic.ID) (a Account) {
	t, err := st.Topics.FindID(id)
	if err != nil {
		return a // this node has counted nothing for a topic that it does not know
	}
	for _, e := range t.Ends() {
		a.Ends = append(a.Ends, End{e.Reason.String(), e.Outcome.String(), e.Messages})
	}
	for _, m := range st.Topics.MissesOf(t) {
		a.Misses = append(a.Misses, Miss{m.Reader, m.Records})
	}
	for way, bytes := range t.Written() {
		if bytes > 0 {
			addTo(&a.Written, direct.Way(way).String(), bytes)
		}
	}
	if a.Written != nil {
		a.UploadMillis = (st.Topics.Store().PackStats().UploadTime + time.Millisecond - 1).Milliseconds()
	}
	a.Returns, a.Groupless, a.CountedSince = t.Returns(), st.Groups.Groupless(t), st.CountedSince(t)
	return a
}
