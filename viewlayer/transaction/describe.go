package transaction

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Status is a transactional id as an operator sees it.
type Status struct {
	ID string
	Session
	State      string // one of Kafka's names
	Timeout    time.Duration
	Started    int64       // Unix ms; -1 unless a transaction is open
	Partitions []Partition // set by Describe
}

// States are all states that Kafka names. A commit here is one step, so some never occur.
var States = []string{
	"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "Dead", "PrepareEpochFence",
}

func (e *entry) status(id string) Status {
	s := Status{ID: id, Session: e.Session, Timeout: time.Duration(e.timeout) * time.Millisecond, Started: -1}
	switch {
	case e.aborting:
		s.State, s.Started = "PrepareAbort", e.started
	case e.isOpen():
		s.State, s.Started = "Ongoing", e.started
	case e.outcome == noOutcome:
		s.State = "Empty"
	case e.outcome == committed:
		s.State = "CompleteCommit"
	default:
		s.State = "CompleteAbort"
	}
	return s
}

// Describe returns the status of a transactional id on this node, or ErrUnknownID.
func (c *Coordinator) Describe(namespace, id string) (Status, error) {
	e, err := c.load(nameOf(namespace, id))
	if err != nil {
		return Status{}, err
	}
	if e.raw == nil {
		return Status{}, ErrUnknownID
	}
	s := e.status(id)
	members, _, err := c.members(e.ProducerID, 2*membersMax)
	for _, m := range members {
		if m.Topic != nil {
			s.Partitions = append(s.Partitions, m.Partition)
		}
	}
	return s, err
}

// Each calls f for the transactional ids of a namespace. It leaves out an id whose state cannot be
// decoded; Describe reports that.
func (c *Coordinator) Each(namespace string, f func(Status)) {
	prefix := statePrefix + nameOf(namespace, "")
	c.store.Scan(prefix, func(key string, _ []byte) bool {
		if e, err := c.load(key[len(statePrefix):]); err == nil && e.raw != nil {
			f(e.status(key[len(prefix):]))
		}
		return true
	})
}

// MayHaveWritten reports whether a transaction may ever have written to a topic. A queue or a
// stream keeps no record of that, so for those any transactional id of its namespace counts.
func (c *Coordinator) MayHaveWritten(t *topic.Topic) bool {
	if !keepsMarkers(t) {
		prefix := statePrefix + nameOf(t.Namespace, "")
		key, _, _ := c.store.Seek(prefix)
		return strings.HasPrefix(key, prefix)
	}
	return slices.ContainsFunc(t.Shards, func(sh logstore.Shard) bool {
		return partition.Held(c.store, sh) < math.MaxInt64 || partition.HasMarkers(c.store, sh)
	})
}
