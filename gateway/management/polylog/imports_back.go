package polylog

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/epoch"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// backRoutes serve `polylog import kafka -follow -back` and `polylog import reopen`. Like all
// import routes, they respond only after an fsync, so Kafka gets nothing that a crash could undo.
func backRoutes(with binder) []api.Route {
	return []api.Route{
		importRoute(with, "back-records", despiteDenies((*call).readBack)),
		importRoute(with, "back-positions", despiteDenies((*call).storeBackPositions)),
		importRoute(with, "back-groups", despiteDenies((*call).listBackGroups)),
		importRoute(with, "reopen", despiteDenies((*call).reopenImport)),
	}
}

const (
	backAnswerBytes = 4 << 20 // a response ends with the batch that exceeds this size
	backWaitMax     = 5 * time.Second
)

// addWayBack adds the information that the reverse copy needs about the records that a topic has
// received since its import.
func (c *call) addWayBack(s *importapi.State, t *topic.Topic) {
	for i := range t.Shards {
		if p := publish.BackPositionOf(c.Store, t, i); p != nil {
			s.Back = append(append(s.Back, make([]*importapi.Position, i-len(s.Back))...), p)
		}
	}
	if s.Finished || s.Back != nil {
		for _, sh := range t.Shards {
			_, next, _ := c.Store.Bounds(sh) // a deleted topic has none
			s.Heads = append(s.Heads, next)
		}
		s.Deletes = t.AckPolicy == topic.Delete && !c.Topics.IsAutomatic(t)
	}
}

// findFromKafka returns a topic that was imported from Kafka, if the caller has the given
// permission on it.
func (c *call) findFromKafka(name string, right access.Right) (*topic.Topic, error) {
	t, err := c.findImported(name)
	if err == nil {
		err = c.Principal.Allow(right, access.Topic(t))
	}
	if err == nil && !strings.HasPrefix(c.Topics.ImportSource(t), importapi.KafkaSource) {
		err = api.BadRequest("topic '%s' was not imported from a Kafka", t.Name)
	}
	return t, err
}

func (c *call) findBackPartition(name string, partition int) (*topic.Topic, error) {
	t, err := c.findFromKafka(name, access.Read)
	if err == nil && (partition < 0 || partition >= len(t.Shards)) {
		err = api.BadRequest("topic '%s' has no partition %d", t.Name, partition)
	}
	return t, err
}

// readBack returns the partitions that have new records. If none has, it waits briefly for some.
func (c *call) readBack() (any, error) {
	var fetch importapi.BackFetch
	if err := c.decodeBody(&fetch); err != nil {
		return nil, err
	}
	pieces, topics, grown := []importapi.BackPiece{}, make([]*topic.Topic, len(fetch.Reads)), make(chan struct{}, 1)
	watched := map[logstore.Shard]bool{}
	for i, r := range fetch.Reads {
		t, err := c.findBackPartition(r.Topic, r.Partition)
		if err != nil {
			pieces = append(pieces, importapi.BackPiece{Read: i, Error: err.Error()})
		} else if err := c.Topics.MarkReaders(c.Ctx, "", t); err != nil {
			return nil, err
		} else if sh := t.Shards[r.Partition]; r.Bytes > 0 && !watched[sh] {
			topics[i], watched[sh] = t, true
			defer c.Store.NotifyGrowth(sh, grown)()
		}
	}
	waiting, cancel := context.WithTimeout(c.Ctx, min(time.Duration(fetch.WaitMillis)*time.Millisecond, backWaitMax))
	defer cancel()
	for {
		capacity := backAnswerBytes
		for i, t := range topics {
			if t == nil || capacity <= 0 {
				continue
			}
			r := fetch.Reads[i]
			piece, err := c.readPiece(t, r.Partition, r.From, min(r.Bytes, capacity))
			if err != nil {
				piece.Error = err.Error()
			}
			// Check this after the read, because records imported meanwhile must not be copied back.
			if p := publish.BackPositionOf(c.Store, t, r.Partition); p == nil || p.Producer != r.Producer {
				piece = importapi.BackPiece{IsOver: true}
			}
			if err := c.HoldMore(2 * len(piece.Batches)); err != nil {
				return nil, err
			}
			piece.Read, capacity = i, capacity-len(piece.Batches)
			if piece.To > r.From || piece.Error != "" || piece.IsOver {
				pieces = append(pieces, piece)
			}
		}
		if len(pieces) > 0 {
			return pieces, nil
		}
		select {
		case <-grown:
		case <-waiting.Done():
			return pieces, nil
		}
	}
}

func (c *call) readPiece(t *topic.Topic, partition int, from int64, bytes int) (piece importapi.BackPiece, err error) {
	sh := t.Shards[partition]
	end, err := c.Store.Next(sh)
	if err != nil || from == end {
		return piece, err
	}
	if from < 0 || from > end {
		return piece, fmt.Errorf("the partition ends at offset %d here, and Kafka has got the records up to %d", end, from)
	}
	batches, to, err := publish.ReadCommitted(c.Store, sh, from, bytes)
	if err != nil {
		return piece, err
	}
	for _, b := range batches {
		piece.Batches = append(piece.Batches, b.Bytes()...)
	}
	// The start is read last, so that it covers whatever the read has skipped.
	first, _, err := c.Store.Bounds(sh)
	piece.To = to
	if len(batches) > 0 {
		to = batches[0].BaseOffset()
		if it := batches[0].Iter(nil); it.Next() {
			to = it.Offset()
		}
	}
	if t.Compacts() {
		piece.Purged = max(topic.TombstonesFrom(c.Store, sh)-from, 0)
	} else {
		piece.Removed = max(min(first, to)-from, 0) - epoch.Skipped(c.Store, sh, from, min(first, to))
	}
	return piece, err
}

func (c *call) storeBackPositions() (any, error) {
	var positions []importapi.BackPosition
	if err := c.decodeBody(&positions); err != nil {
		return nil, err
	}
	return api.NoContent, api.InParallel(positions, func(p importapi.BackPosition) error {
		t, err := c.findBackPartition(p.Topic, p.Partition)
		if err != nil {
			return nil // the other topics continue, and the route back-records reports the reason
		}
		return publish.StoreBackPosition(c.Ctx, c.Store, t, p.Partition, p.Position)
	})
}

// listBackGroups lists the groups that have members or offsets.
func (c *call) listBackGroups() (any, error) {
	all, err := c.Groups.Summaries(c.Vhost)
	groups := []importapi.Group{}
	for _, s := range all {
		if s.Type == group.Share || c.Principal.Allow(access.Read, access.Group(s.Name)) != nil {
			continue
		}
		g := importapi.Group{Name: s.Name, Members: len(s.Members)}
		var latest []int64 // the committed offsets in the current topic
		for _, b := range s.Offsets {
			t, err := c.Topics.FindID(b.Topic)
			if err != nil || b.Offset < 0 || c.Principal.Allow(access.Read, access.Topic(t)) != nil {
				continue
			}
			if c.Topics.ImportSource(t) == "" {
				g.OnlyHere = append(g.OnlyHere, t.Name)
				continue
			}
			if n := len(g.Topics); n == 0 || g.Topics[n-1].Topic != t.Name {
				g.Topics = append(g.Topics, importapi.Offsets{Group: s.Name, Topic: t.Name})
				g.IsPending = g.IsPending || c.Groups.HasPending(s.Name, t)
				latest, _, _ = c.Groups.Committed(s.Name, t) // a transaction may have ended since the summary
			}
			g.IsPending = g.IsPending || int(b.Partition) < len(latest) && latest[b.Partition] != b.Offset
			in := &g.Topics[len(g.Topics)-1]
			in.Offsets = append(in.Offsets, importapi.Offset{Partition: b.Partition, Offset: b.Offset, Metadata: b.Metadata, Began: b.Began})
		}
		if g.OnlyHere = slices.Compact(g.OnlyHere); g.Members > 0 || len(g.Topics)+len(g.OnlyHere) > 0 {
			groups = append(groups, g)
		}
	}
	return groups, err
}

func (c *call) reopenImport() (any, error) {
	var requested importapi.Reopen
	if err := c.decodeBody(&requested); err != nil {
		return nil, err
	}
	t, err := c.findFromKafka(requested.Name, access.Alter)
	if err != nil {
		return nil, err
	}
	answer := importapi.Reopened{Warnings: c.closedTopicWarnings(t)}
	if answer.Waiting, answer.Done, err = publish.ReopenImport(c.Ctx, c.Topics, t); err == nil && !t.Importing {
		c.LogChange("began again to import the topic", t.Name)
	}
	return answer, err
}

// importedUpTo returns the highest offset of a partition that can correspond to an offset at the
// source.
func (c *call) importedUpTo(t *topic.Topic, partition int) int64 {
	if next, err := c.Store.Next(t.Shards[partition]); err == nil && publish.BackPositionOf(c.Store, t, partition) != nil {
		return next
	}
	return publish.ImportedEnd(c.Store, t, partition)
}
