package group

import (
	"slices"
	"sync"

	"github.com/cespare/xxhash/v2"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A committed offset does not prove that the group has received the records before it: the group
// may have begun at the end, or an operator may have reset it. A fetch names no group, and may go
// to a different node than the commit. So each node remembers its recent fetches and commits in
// memory, and a trace joins those of all nodes by client id, address and time.

// These limit the fetches and the commits that a node remembers per partition, and their total for
// all partitions.
const (
	rememberedOfAPartition = 32
	rememberedMax          = 1 << 15
)

// Connection is the connection of a Kafka client.
type Connection struct {
	ClientID, Host string
	Serial         uint64 // unique among the connections of all nodes
	Opened         int64  // Unix ms
}

func (c Connection) client() uint64 {
	return xxhash.Sum64String(c.ClientID) + 31*xxhash.Sum64String(c.Host)
}

// Activity is the recent fetches and commits of a partition. Nodes exchange it as JSON. The most
// recently changed entry is last.
type Activity struct {
	Fetches []fetchRun  `json:",omitempty"`
	Commits []commitRun `json:",omitempty"`
}

// fetchRun is a range of offsets that one connection was sent without a gap.
type fetchRun struct {
	Client, Connection uint64
	From, To           int64
	Began              int64 // Unix ms
}

// commitRun is the first and the last offset that one connection has committed for a group.
type commitRun struct {
	Group, Client, Connection uint64
	Opened                    int64 // Unix ms
	IsMember                  bool
	First, Last               commitMark
}

type commitMark struct{ Offset, Time int64 }

type activities struct {
	mu          sync.Mutex
	byPartition map[TopicPartition]*Activity
	entries     int
}

func (a *Activity) size() int { return len(a.Fetches) + len(a.Commits) }

func (all *activities) forget(p TopicPartition) {
	all.entries -= all.byPartition[p].size()
	delete(all.byPartition, p)
}

// changeActivity calls f with a partition's activity. It forgets random partitions if there are too
// many.
func (c *Coordinator) changeActivity(p TopicPartition, f func(*Activity)) {
	all := &c.activities
	all.mu.Lock()
	defer all.mu.Unlock()
	a := all.byPartition[p]
	if a == nil {
		if all.byPartition == nil {
			all.byPartition = map[TopicPartition]*Activity{}
		}
		topic.ForgetDeleted(all.byPartition, func(other TopicPartition) bool { return c.opts.TopicExists(other.Topic) }, all.forget)
		a = new(Activity)
		all.byPartition[p] = a
	}
	before := a.size()
	f(a)
	if all.entries += a.size() - before; all.entries <= rememberedMax {
		return
	}
	for other := range all.byPartition {
		if other != p {
			all.forget(other)
		}
		if all.entries <= rememberedMax {
			return
		}
	}
}

// putLast puts a run at the end, in place of the one at an index. With a negative index it adds the
// run, and drops the first one if the list is full.
func putLast[T any](runs []T, i int, run T) []T {
	if i >= 0 || len(runs) == rememberedOfAPartition {
		i = max(i, 0)
		runs = slices.Delete(runs, i, i+1)
	}
	return append(runs, run)
}

// NoteFetched remembers that a connection was sent the offsets from <= o < to. It allocates nothing
// for a fetch that continues an earlier one.
func (c *Coordinator) NoteFetched(by Connection, p TopicPartition, from, to int64) {
	c.changeActivity(p, func(a *Activity) {
		i := slices.IndexFunc(a.Fetches, func(r fetchRun) bool { return r.Connection == by.Serial && r.From <= from && from <= r.To })
		var run fetchRun
		if i >= 0 {
			run = a.Fetches[i]
		} else {
			run = fetchRun{Client: by.client(), Connection: by.Serial, From: from, Began: c.opts.Now().UnixMilli()}
		}
		run.To = max(run.To, to)
		a.Fetches = putLast(a.Fetches, i, run)
	})
}

// noteCommitted remembers a client's commit. An operator's reset has no connection.
func (c *Coordinator) noteCommitted(r *CommitRequest, by Connection, now int64) {
	if by.Serial == 0 {
		return
	}
	group, client := xxhash.Sum64String(r.Group), by.client()
	for _, b := range r.Bookmarks {
		c.changeActivity(b.TopicPartition, func(a *Activity) {
			mark := commitMark{b.Offset, now}
			run := commitRun{group, client, by.Serial, by.Opened, r.Generation >= 0, mark, mark}
			i := slices.IndexFunc(a.Commits, func(r commitRun) bool { return r.Connection == by.Serial && r.Group == group })
			if i >= 0 && a.Commits[i].Last.Offset == b.Offset {
				return // a later fetch cannot have caused this commit
			} else if i >= 0 {
				run.First = a.Commits[i].First
			}
			a.Commits = putLast(a.Commits, i, run)
		})
	}
}

// ActivityOf returns a copy of what this node remembers of a partition.
func (c *Coordinator) ActivityOf(p TopicPartition) (copied Activity) {
	c.activities.mu.Lock()
	defer c.activities.mu.Unlock()
	if a := c.activities.byPartition[p]; a != nil {
		copied.Add(*a)
	}
	return copied
}

// Add adds what another node remembers.
func (a *Activity) Add(other Activity) {
	a.Fetches, a.Commits = append(a.Fetches, other.Fetches...), append(a.Commits, other.Commits...)
}

// HasRead reports whether a client is known to have fetched an offset, and to have committed a
// later one for the group.
func (a *Activity) HasRead(group string, offset int64) bool {
	name := xxhash.Sum64String(group)
	return slices.ContainsFunc(a.Commits, func(c commitRun) bool {
		return c.Group == name && offset < c.Last.Offset && (a.allGot(a.causes(c, c.First), offset) || a.allGot(a.causes(c, c.Last), offset))
	})
}

// causes returns the connections whose fetches can have led to a commit. There may be several,
// because most libraries give all their consumers the same client id.
func (a *Activity) causes(c commitRun, mark commitMark) []uint64 {
	var newer, older []uint64
	for _, f := range a.Fetches {
		switch {
		case f.Client != c.Client || mark.Offset <= f.From || mark.Offset > f.To || f.Began > mark.Time:
		case f.Began >= c.Opened:
			newer = append(newer, f.Connection)
		default:
			older = append(older, f.Connection)
		}
	}
	// A consumer connects to its coordinator before it fetches, but a member may connect again.
	if newer == nil && c.IsMember {
		return older
	}
	// A script that sets offsets is not a member, and another group's consumer may look the same.
	isCompetitor := func(o commitRun) bool {
		return o.Group != c.Group && o.Client == c.Client && o.Opened >= c.Opened && o.Opened <= mark.Time
	}
	if !c.IsMember && slices.ContainsFunc(a.Commits, isCompetitor) {
		return nil
	}
	return newer
}

// allGot reports whether there are connections, and each was sent an offset.
func (a *Activity) allGot(connections []uint64, offset int64) bool {
	for _, serial := range connections {
		if !slices.ContainsFunc(a.Fetches, func(f fetchRun) bool { return f.Connection == serial && f.From <= offset && offset < f.To }) {
			return false
		}
	}
	return len(connections) > 0
}
