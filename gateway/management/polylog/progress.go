package polylog

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

type Groups struct {
	Groups []GroupLag `json:"groups"`
}

type GroupLag struct {
	Name    string `json:"name"`
	Members int    `json:"members"`
	Lag     int64  `json:"lag"`
	Missed  int64  `json:"missed,omitempty"`
	// Competes is set only in the list for one topic. See Progress.Competes.
	Competes bool `json:"competes,omitempty"`
}

type Group struct {
	Name    string         `json:"name"`
	Type    string         `json:"type"`            // classic, consumer or share
	State   string         `json:"state,omitempty"` // only the coordinator knows it
	Members []stats.Member `json:"members"`
	Topics  []Progress     `json:"topics"`
}

func (g Group) Lag() (lag int64) {
	for _, p := range g.Topics {
		lag += p.Lag
	}
	return lag
}

func (g Group) Missed() (missed int64) {
	for _, p := range g.Topics {
		missed += p.Missed
	}
	return missed
}

// Progress says how far a group has read a topic.
type Progress struct {
	Topic      string     `json:"topic"`
	Lag        int64      `json:"lag"`
	Missed     int64      `json:"missed,omitempty"`
	Partitions []Position `json:"partitions"`
	// Competes is set for the share group of a queue's name, which has no position of its own.
	Competes bool `json:"competes,omitempty"`
	queue.ShareFailures

	// RolledBack means that a queue has taken the messages over again from the stopped group.
	RolledBack bool `json:"rolled_back,omitempty"`
}

// Position says how far a group has read a partition.
type Position struct {
	Committed int64 `json:"committed"` // -1 if nothing is committed
	End       int64 `json:"end"`
	Lag       int64 `json:"lag"` // number of records in the log at or after Committed
	// Missed counts the deleted records that the group has skipped. For a group without members,
	// it also counts those at or after Committed.
	Missed int64 `json:"missed,omitempty"`
}

type Reset struct {
	Before Progress `json:"before"`
	After  Progress `json:"after"`
	DryRun bool     `json:"dry_run"`
	// Warnings name the partitions whose target lies among deleted messages.
	Warnings []string     `json:"warnings,omitempty"`
	Effects  []api.Effect `json:"effects,omitempty"`
}

func (c *call) topicsOf(g *group.Summary) []topic.ID { return c.Stats.TopicsOfGroup(c.Vhost, g) }

// progress relies on the order of g.Offsets, to avoid scanning the group for each topic.
func (c *call) progress(g *group.Summary, t *topic.Topic) Progress {
	committed := slices.Repeat([]int64{-1}, len(t.Shards))
	i, _ := slices.BinarySearchFunc(g.Offsets, t.ID, func(b group.Bookmark, id topic.ID) int {
		return slices.Compare(b.Topic[:], id[:])
	})
	for ; i < len(g.Offsets) && g.Offsets[i].Topic == t.ID; i++ {
		if _, ok := t.Partition(g.Offsets[i].Partition); ok {
			committed[g.Offsets[i].Partition] = max(g.Offsets[i].Offset, -1)
		}
	}
	p := c.progressAt(t, committed)
	for i := range p.Partitions {
		if unsettled, isShared := g.Lags[group.TopicPartition{Topic: t.ID, Partition: int32(i)}]; isShared {
			p.Lag, p.Partitions[i].Lag = p.Lag+unsettled-p.Partitions[i].Lag, unsettled
		}
	}
	p.Competes = g.Type == group.Share && queue.Competes(t, g.Name)
	p.RolledBack = stats.IsRolledBack(g, t.ID)
	if g.Type == group.Share || t.Compacts() || t.IsReadOnly() { // gaps from compaction are not a loss
		return p
	}
	// Members may have read more than they have committed. The messages that a queue's workers have
	// settled in place of the group are not a loss either.
	mayCountGaps := len(g.Members) == 0 && !p.RolledBack && !(t.IsQueue() && t.MovedTo == g.Name)
	for i := range p.Partitions {
		at, skipped := &p.Partitions[i], group.Miss{}
		if t.MayHaveHoles() {
			skipped = c.Missed(g.Name, t, i)
		}
		at.Missed = skipped.Records
		if mayCountGaps && at.Committed >= 0 {
			at.Missed += transaction.Removed(c.Store, t.Shards[i], max(at.Committed, skipped.End), at.End)
		}
		p.Missed += at.Missed
	}
	return p
}

// progressAt returns a group's progress. A topic that has just been deleted has no lag.
func (c *call) progressAt(t *topic.Topic, committed []int64) Progress {
	p := Progress{Topic: t.Name}
	for i := range t.Shards {
		at := Position{Committed: committed[i]}
		at.Lag, at.End = c.Stats.LagAt(t, i, at.Committed)
		p.Lag += at.Lag
		p.Partitions = append(p.Partitions, at)
	}
	return p
}

func (c *call) describeGroup(g *group.Summary) Group {
	d := Group{Name: g.Name, Type: strings.ToLower(g.Type.String()), Members: []stats.Member{}, Topics: []Progress{}}
	for _, m := range g.Members {
		d.Members = append(d.Members, stats.Member{ClientID: m.ClientID, Host: m.Host})
	}
	for _, id := range c.topicsOf(g) {
		// Offsets outlive their topic for a while.
		if t, err := c.Topics.FindID(id); err == nil && c.Principal.May(access.Describe, access.Topic(t)) {
			p := c.progress(g, t)
			if g.Type == group.Share {
				p.ShareFailures = c.Queues.ShareFailures(t, g.Name)
			}
			d.Topics = append(d.Topics, p)
		}
	}
	slices.SortFunc(d.Topics, func(a, b Progress) int { return cmp.Compare(a.Topic, b.Topic) })
	return d
}

// groups returns the groups that the caller may see.
func (c *call) groups() ([]group.Summary, error) {
	all, err := c.Groups.Summaries(c.Vhost)
	return slices.DeleteFunc(all, func(g group.Summary) bool { return !c.Principal.May(access.Describe, access.Group(g.Name)) }), err
}

func (c *call) listGroupLags() (any, error) {
	all, err := c.groups()
	list := Groups{[]GroupLag{}}
	for _, g := range all {
		d := c.describeGroup(&g)
		list.Groups = append(list.Groups, GroupLag{Name: g.Name, Members: len(g.Members), Lag: d.Lag(), Missed: d.Missed()})
	}
	return list, err
}

// groupsOf returns the groups that read a topic, and that the caller may see.
func (c *call) groupsOf(t *topic.Topic) ([]group.Summary, error) {
	all, err := c.groups()
	return slices.DeleteFunc(all, func(g group.Summary) bool { return !slices.Contains(c.topicsOf(&g), t.ID) }), err
}

func (c *call) showGroup() (any, error) {
	g, err := c.Groups.Summary(c.Vhost, c.Path["group"])
	return c.describeGroup(&g), err
}

type resetting struct {
	group     string
	to        target
	offsets   string // one for each partition, in place of to
	isByTime  bool
	partition int // a negative value means all partitions
	dryRun    bool
}

func reset(p *httpcall.Parameters) topicAction {
	r := resetting{partition: int(p.Number("partition", 0, math.MaxInt32, -1))}
	r.dryRun = p.IsDryRun()
	to, ok := p.Required("to"), false
	if r.to, ok = parseTarget(to); strings.Contains(to, ",") {
		r.offsets = to
	} else if !ok {
		p.Refuse("to", "must be earliest, latest, an offset, or a time such as 2026-01-31T08:00:00Z")
	}
	_, isOffset := parseOffset(to)
	r.isByTime = !isOffset && r.offsets == ""
	return func(c *call, t *topic.Topic) (any, error) {
		r.group = c.Path["group"]
		if err := checkPartition(t, r.partition); err != nil {
			return nil, err
		}
		if r.offsets != "" {
			offsets, err := c.parseOffsets(t.Shards, "to", r.offsets)
			if err != nil || strings.Count(r.offsets, ",")+1 != len(t.Shards) {
				return nil, cmp.Or(err, api.BadRequest("'to' must have an offset for each of the %d partitions", len(t.Shards)))
			}
			r.to = func(_ *call, sh logstore.Shard) (int64, error) { return offsets[slices.Index(t.Shards, sh)], nil }
		}
		for {
			if done, err := r.attempt(c, t); !errors.Is(err, logstore.ErrConflict) {
				return done, err
			}
		}
	}
}

// attempt sets all offsets in one transaction, on condition that no member has joined.
func (r *resetting) attempt(c *call, t *topic.Topic) (done Reset, err error) {
	memberless, err := c.Groups.Memberless(c.Vhost, r.group)
	if err != nil {
		return done, err
	}
	offsets, _, err := c.Groups.Committed(r.group, t)
	if err != nil {
		return done, err
	}
	g, unknown := c.Groups.Summary(c.Vhost, r.group) // a group that does not exist becomes a classic one
	done.Before, done.DryRun = c.progressAt(t, offsets), r.dryRun
	if g.Type == group.Share {
		done.Before = c.progress(&g, t)
		for i, p := range done.Before.Partitions {
			offsets[i] = p.Committed
		}
	}
	from, to := 0, len(t.Shards)
	if r.partition >= 0 {
		from, to = r.partition, r.partition+1
	}
	warnings := make([]string, to-from)
	err = c.Store.SearchEach(t.Shards[from:to], func(i int) error {
		sh := t.Shards[from+i]
		wanted, err := r.to(c, sh)
		if err != nil {
			return err
		}
		first, next, err := c.Store.Bounds(sh)
		offsets[from+i] = min(max(wanted, first), next)
		if r.isByTime && offsets[from+i] == first {
			wanted = 0 // the timestamps of deleted messages are not known
		}
		if t.AckPolicy != topic.Retain && transaction.Removed(c.Store, sh, wanted, first) > 0 {
			warnings[i] = fmt.Sprintf("partition %d has deleted its messages before offset %d, so the group cannot read them again; "+
				"ack.policy=retain keeps acknowledged messages for the whole retention", from+i, first)
		}
		return err
	})
	done.Warnings = slices.DeleteFunc(warnings, func(w string) bool { return w == "" })
	if err != nil {
		return done, err
	}
	done.After = c.progressAt(t, offsets)
	for i, p := range done.Before.Partitions {
		if i < from || i >= to { // a share group keeps what it has settled there
			done.After.Lag, done.After.Partitions[i].Lag = done.After.Lag+p.Lag-done.After.Partitions[i].Lag, p.Lag
		}
	}
	if unknown == nil {
		done.Effects, err = c.Confirm(r.effects(c, &g, t, offsets, done))
	}
	if err != nil || r.dryRun {
		return done, err
	}
	if g.Type == group.Share {
		return done, r.restartShare(c, t, from, offsets[from:to])
	}
	if err := c.Topics.MarkReaders(c.Ctx, r.group, t); err != nil {
		return done, err
	}
	txn, err := c.Groups.Committing(r.group, t, from, offsets[from:to])
	if err == nil {
		txn.If = append(txn.If, memberless)
		_, err = c.Store.Commit(c.Ctx, txn)
	}
	if err == nil && (unknown != nil || c.progress(&g, t).Missed > 0) { // the group starts anew
		c.ForgetMisses(c.Vhost, r.group, t.ID)
	}
	return done, err
}

// effects counts each direction by itself, because partitions can move in both. A share group
// can even do so in one partition.
func (r *resetting) effects(c *call, g *group.Summary, t *topic.Topic, offsets []int64, done Reset) (effects []api.Effect, err error) {
	unsettled := make([]int64, len(offsets))
	if g.Type == group.Share {
		unsettled, err = c.Forecast().UnsettledBelow(c.Ctx, t, g.Name, offsets)
	}
	var skipped, replayed int64
	for i, after := range done.After.Partitions {
		growth := after.Lag - done.Before.Partitions[i].Lag
		passed := max(-growth, unsettled[i])
		skipped, replayed = skipped+passed, replayed+growth+passed
	}
	add := func(kind string, n int64, format string) {
		if text := fmt.Sprintf(format, r.group, api.Counted(n, "record"), done.After.Topic); n > 0 {
			effects = append(effects, api.Effect{Kind: kind, Vhost: c.Vhost, Name: r.group, Messages: n, Named: true, Text: text})
		}
	}
	add("skipped", skipped, "the group %q skips %s of %q")
	add("replayed", replayed, "the group %q reads %s of %q again")
	return effects, err
}

// restartShare sets the start offsets of a share group in the partitions numbered first and higher.
func (r *resetting) restartShare(c *call, t *topic.Topic, first int, offsets []int64) error {
	starts := map[int]int64{}
	for i, offset := range offsets {
		starts[first+i] = offset
	}
	return c.Queues.ResetShare(c.Ctx, c.Groups, t, r.group, starts)
}
