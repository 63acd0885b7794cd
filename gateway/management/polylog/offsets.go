package polylog

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// These constants limit the size of showOffsets' response.
const (
	partitionsShown = 256
	bucketsMax      = 240
	sessionsShown   = 20 // for each partition
	holdersShown    = 100
	rangesShown     = 20 // for each holder
)

// Offsets is the response of showOffsets. It holds the positions of the queue, the groups and the
// sessions.
type Offsets struct {
	PartitionCount int         `json:"partition_count"`
	Partitions     []Partition `json:"partitions"`
	Holders        []*Holder   `json:"holders"` // over all partitions, largest first
}

type Partition struct {
	Partition int   `json:"partition"`
	First     int64 `json:"first"`
	End       int64 `json:"end"`
	Cursor    int64 `json:"cursor"`
	// FirstLocal is set if the records below it are in the bucket, except small writes among packs.
	FirstLocal int64 `json:"first_local,omitempty"`
	States
	Buckets  []Bucket       `json:"buckets"`
	Groups   []GroupPlace   `json:"groups"`
	Sessions []SessionPlace `json:"sessions"`
}

// States counts records by their state in the queue. Kafka's markers and aborted records count too,
// because only reading them would distinguish them from messages.
type States struct {
	Settled int64 `json:"settled"`
	Held    int64 `json:"held"`
	Ready   int64 `json:"ready"`
	Delayed int64 `json:"delayed"`
}

// Bucket is one of the equal offset ranges into which a partition is divided.
type Bucket struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
	States
}

// GroupPlace is a group's position in a partition.
type GroupPlace struct {
	Name      string `json:"name"`
	Members   int    `json:"members"`
	Committed int64  `json:"committed"` // -1 if nothing is committed
	Lag       int64  `json:"lag"`
	Missed    int64  `json:"missed,omitempty"`
}

// SessionPlace is an MQTT session's last saved position in a partition.
type SessionPlace struct {
	ClientID  string `json:"client_id"`
	Share     string `json:"share"`
	Connected bool   `json:"connected"`
	Offset    int64  `json:"offset"`
	Lag       int64  `json:"lag"` // in records, whether or not they match the session's filters
}

// Holder is a channel with unacknowledged messages.
type Holder struct {
	queue.Holding
	stats.HolderConnection
	Since         int64       `json:"since_ms"`       // when the oldest message was delivered to it
	DeliveriesMax uint32      `json:"deliveries_max"` // the highest delivery count among its messages
	Ranges        []HeldRange `json:"ranges"`
}

// HeldRange is a range of offsets in which every remaining message belongs to one holder.
type HeldRange struct {
	Partition int   `json:"partition"`
	From      int64 `json:"from"`
	To        int64 `json:"to"`
}

func showOffsets(p *httpcall.Parameters) topicAction {
	first, count := int(p.Number("partition", 0, math.MaxInt32, 0)), int(p.Number("count", 1, partitionsShown, 16))
	buckets := p.Number("buckets", 0, bucketsMax, 60)
	return func(c *call, t *topic.Topic) (any, error) {
		b, err := c.browse(t)
		if err := cmp.Or(err, checkPartition(t, first)); err != nil {
			return nil, err
		}
		o := Offsets{PartitionCount: len(t.Shards), Holders: b.holders()}
		for part := first; part < min(first+count, len(t.Shards)); part++ {
			o.Partitions = append(o.Partitions, b.describePartition(part, buckets))
		}
		return o, cmp.Or(b.addGroups(o.Partitions), b.addSessions(o.Partitions))
	}
}

// live returns the number of records in a range, or 0 if the topic has just been deleted.
func (b *browser) live(part int, r logstore.Range) int64 {
	n, _ := b.Store.LiveBetween(b.topic.Shards[part], r.From, r.To)
	return n
}

func (b *browser) describePartition(part int, buckets int64) Partition {
	r := b.readable[part]
	p := Partition{
		Partition: part, First: r.From, End: r.To, Cursor: b.layouts[part].Cursor, States: b.countStates(part, r),
		Buckets: []Bucket{}, Groups: []GroupPlace{}, Sessions: []SessionPlace{},
	}
	if local := b.Store.LocalFrom(b.topic.Shards[part]); local > r.From {
		p.FirstLocal = min(local, r.To)
	}
	length := r.To - r.From
	buckets = min(buckets, length)
	for i := range buckets {
		within := logstore.Range{From: r.From + length*i/buckets, To: r.From + length*(i+1)/buckets}
		p.Buckets = append(p.Buckets, Bucket{within.From, within.To, b.countStates(part, within)})
	}
	return p
}

func (b *browser) countStates(part int, within logstore.Range) States {
	n := map[queue.State]int64{}
	for run := range b.layouts[part].Runs(within) {
		n[run.State] += b.live(part, run.Range)
	}
	return States{n[queue.StateSettled], n[queue.StateHeld], n[queue.StateReady], n[queue.StateDelayed]}
}

func (b *browser) holders() []*Holder {
	byName := map[queue.Holding]*Holder{}
	for part, r := range b.readable {
		for run := range b.layouts[part].Runs(r) {
			if run.State != queue.StateHeld {
				continue
			}
			if live := b.live(part, run.Range); live > 0 {
				name := queue.Holding{Holder: run.Holder, Node: run.Node}
				if byName[name] == nil {
					byName[name] = &Holder{Holding: name, Since: run.Since}
				}
				byName[name].add(part, run, live)
			}
		}
	}
	all := slices.AppendSeq([]*Holder{}, maps.Values(byName))
	slices.SortFunc(all, func(a, b *Holder) int {
		return cmp.Or(cmp.Compare(b.Messages, a.Messages), cmp.Compare(a.Holder, b.Holder))
	})
	all = all[:min(len(all), holdersShown)]
	names := make([]stats.Holder, len(all))
	for i, h := range all {
		names[i] = stats.Holder{Name: h.Holder, Node: h.Node}
	}
	for i, conn := range b.ConnectionsOf(names) {
		all[i].HolderConnection = conn
	}
	return all
}

func (h *Holder) add(part int, run queue.Run, messages int64) {
	h.Messages, h.Since = h.Messages+messages, min(h.Since, run.Since)
	h.DeliveriesMax = max(h.DeliveriesMax, run.Acquired+1)
	if last := len(h.Ranges) - 1; last >= 0 && h.Ranges[last].Partition == part && h.Ranges[last].To == run.From {
		h.Ranges[last].To = run.To
	} else if len(h.Ranges) < rangesShown {
		h.Ranges = append(h.Ranges, HeldRange{part, run.From, run.To})
	}
}

func (b *browser) addGroups(partitions []Partition) error {
	groups, err := b.groupsOf(b.topic)
	for _, g := range groups {
		positions := b.progress(&g, b.topic).Partitions
		for i := range partitions {
			p := &partitions[i]
			at := positions[p.Partition]
			p.Groups = append(p.Groups, GroupPlace{g.Name, len(g.Members), at.Committed, at.Lag, at.Missed})
		}
	}
	return err
}

func (b *browser) addSessions(partitions []Partition) error {
	shards := b.topic.Shards[partitions[0].Partition:][:len(partitions)]
	places, err := b.Sessions.Places(b.topic, shards, b.maySeeSession)
	for i := range partitions {
		p := &partitions[i]
		for _, at := range places {
			offset := min(max(at.Offsets[i], p.First), p.End)
			lag := b.live(p.Partition, logstore.Range{From: offset, To: p.End})
			p.Sessions = append(p.Sessions, SessionPlace{at.Client, at.Share, at.Online, offset, lag})
		}
		slices.SortStableFunc(p.Sessions, func(a, b SessionPlace) int { return cmp.Compare(b.Lag, a.Lag) })
		p.Sessions = p.Sessions[:min(len(p.Sessions), sessionsShown)]
	}
	return err
}
