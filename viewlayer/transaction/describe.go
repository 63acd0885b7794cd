package transaction

import "time"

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
