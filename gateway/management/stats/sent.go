package stats

import (
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/group"
)

// SentQuestion asks the nodes which records they remember sending to Kafka consumers and MQTT
// sessions.
type SentQuestion struct {
	Partitions []group.TopicPartition
	Records    []recordPlace
}

type recordPlace struct {
	Shard  logstore.Shard
	Offset int64
}

// Sent has an entry for each partition and each record of the request.
type Sent struct {
	Partitions []group.Activity
	Sessions   []int
}

// AddPartition returns the partition's index in Sent.Partitions.
func (q *SentQuestion) AddPartition(p group.TopicPartition) int {
	if !slices.Contains(q.Partitions, p) {
		q.Partitions = append(q.Partitions, p)
	}
	return slices.Index(q.Partitions, p)
}

// AddRecord returns the record's index in Sent.Sessions.
func (q *SentQuestion) AddRecord(sh logstore.Shard, offset int64) int {
	q.Records = append(q.Records, recordPlace{sh, offset})
	return len(q.Records) - 1
}

// AskSent merges the responses of all nodes. It omits unresponsive nodes and older releases.
func (c *Reader) AskSent(q *SentQuestion) Sent {
	reports := c.Ask(Question{Sent: q})
	sum := reports[0].Sent
	for _, r := range reports[1:] {
		for i := range sum.Partitions {
			sum.Partitions[i].Add(entry(r.Sent.Partitions, i))
		}
		for i := range sum.Sessions {
			sum.Sessions[i] += entry(r.Sent.Sessions, i)
		}
	}
	return sum
}

func (st *Stats) sentHere(q *SentQuestion) (s Sent) {
	for _, p := range q.Partitions {
		s.Partitions = append(s.Partitions, st.Groups.ActivityOf(p))
	}
	for _, r := range q.Records {
		s.Sessions = append(s.Sessions, st.Sessions.SentTo(r.Shard, r.Offset))
	}
	return s
}
