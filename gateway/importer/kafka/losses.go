package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A broker can delete records before they are copied, and no later reading reveals that. The
// reports therefore carry the losses from one run of the importer to the next.

// history holds the recorded losses of one local topic.
type history struct {
	losses   []importapi.Loss
	complete time.Time // the last time at which the node had all of the source's records, or zero
}

// histories holds each local topic's history, by name and id. It is safe for concurrent use.
type histories struct {
	mu  sync.Mutex
	all map[[2]string]history
}

// lossesMax bounds the losses that a topic's row names.
const lossesMax = 5

func (hs *histories) of(s importapi.State) history {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	return hs.all[[2]string{s.Name, s.ID}]
}

func (hs *histories) change(s importapi.State, change func(*history)) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if hs.all == nil {
		hs.all = map[[2]string]history{}
	}
	h := hs.all[[2]string{s.Name, s.ID}]
	change(&h)
	hs.all[[2]string{s.Name, s.ID}] = h
}

func (hs *histories) forget(s importapi.State) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	delete(hs.all, [2]string{s.Name, s.ID})
}

func (hs *histories) lose(s importapi.State, loss importapi.Loss) {
	hs.change(s, func(h *history) {
		if !slices.Contains(h.losses, loss) && (len(h.losses) < lossesMax || loss == missedDeletions) {
			h.losses = append(h.losses, loss)
		}
	})
}

func (hs *histories) noteComplete(s importapi.State, at time.Time) {
	hs.change(s, func(h *history) { h.complete = later(h.complete, at) })
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// readReports loads the reports of other importers, including stopped ones. A failure does not stop
// the job.
func (k *Kafka) readReports(ctx context.Context) (reports []importapi.Report) {
	if k.Get(ctx, "/api/polylog/moves", &reports) != nil {
		return nil
	}
	k.followed = map[string]bool{}
	for _, r := range reports {
		for _, row := range r.Rows {
			if r.Vhost != k.Vhost || r.Kind != importapi.KindKafka || row.Kind != "topic" || row.Flow == "" {
				continue
			}
			k.followed[row.Name] = k.followed[row.Name] || !r.IsLate
			name, err := topic.FromKafkaName(row.Name)
			if err != nil || row.ID == "" {
				continue
			}
			s := importapi.State{Name: name, ID: row.ID}
			for _, loss := range row.Lost {
				k.histories.lose(s, loss)
			}
			if row.Waiting == 0 && row.Trouble == "" && r.ReadMillis > 0 {
				k.histories.noteComplete(s, time.Now().Add(-time.Duration(r.AgeMillis+r.ReadMillis)*time.Millisecond))
			}
		}
	}
	return reports
}

// isPurged reports whether Kafka Streams has deleted a partition's first records because it had
// processed them. It rereads the offsets, because a purge immediately follows its commit.
func (k *Kafka) isPurged(ctx context.Context, p *kafkaPartition) (bool, error) {
	if !strings.HasSuffix(p.topic.name, "-repartition") {
		return false, nil
	}
	if p.purgeChecked == p.start {
		return p.wasPurged, nil
	}
	ctx, cancel := context.WithTimeout(ctx, importer.AnswerTimeout)
	defer cancel()
	listed, err := k.admin.ListGroups(ctx)
	if err != nil {
		return false, fromKafka(err, "listing the groups")
	}
	hasOwner, isMissed := false, false
	for some := range slices.Chunk(listed.Groups(), groupsPerCall) {
		for name, f := range k.admin.FetchManyOffsets(ctx, some...) {
			if err := fromKafka(f.Err, "reading the offsets of group %q", name); err != nil && !importer.IsPermanent(err) {
				return false, err
			}
			if at, found := (&kafkaGroup{committed: f.Fetched}).committedIn(p); found {
				hasOwner, isMissed = hasOwner || strings.HasPrefix(p.topic.name, name+"-"), isMissed || at < p.start
			}
		}
	}
	p.purgeChecked, p.wasPurged = p.start, hasOwner && !isMissed
	return p.wasPurged, nil
}

func (k *Kafka) loseOnTheWayBack(p *kafkaPartition, what error) {
	k.histories.lose(p.topic.state, importapi.Loss{What: fmt.Sprintf("partition %d: %v", p.index, what)})
	k.Leave(fmt.Sprintf("the reverse replication of %v", p), what)
}

// isPurgedHere is like isPurged, for an application that runs on Polylog. end is the first offset
// that the partition still has.
func (k *Kafka) isPurgedHere(ctx context.Context, p *kafkaPartition, end int64) (bool, error) {
	if !strings.HasSuffix(p.topic.name, "-repartition") {
		return false, nil
	}
	var groups []importapi.Group
	if err := k.Post(ctx, k.Vhost, "back-groups", nil, &groups); err != nil {
		return false, err
	}
	hasOwner, purged := false, importapi.Offsets{Topic: p.topic.requested.Name, Offsets: []importapi.Offset{{Partition: p.index, Offset: end}}}
	for _, g := range groups {
		isMissing, isLower := (&groupHere{Group: g}).compare(purged)
		if isLower {
			return false, nil
		}
		hasOwner = hasOwner || !isMissing && strings.HasPrefix(p.topic.name, g.Name+"-")
	}
	return hasOwner, nil
}

// missedDeletions passes from one importer to the next in their reports. Importers of all releases
// compare the text, so it must not change.
var missedDeletions = importapi.Loss{
	What:      "keys that were deleted at the source may live on here, because the importer has lagged for longer than delete.retention.ms",
	KeepsKeys: true,
}

const importAfresh = "; delete the topic here, so that it is imported afresh"

// checkDeletions searches a fetch response for offset gaps that may have held a tombstone. The
// source keeps a tombstone for delete.retention.ms after it has removed the key's value. A gap is
// therefore harmless for that long after any time at which the tombstone was not written yet, or
// the value was not copied yet.
func (k *Kafka) checkDeletions(p *kafkaPartition, in *kmsg.FetchResponseTopicPartition) {
	t, now := p.topic, time.Now()
	if p.next == 0 {
		p.sound = now
	}
	if !t.isCompacted || t.tombstoneMillis < 0 || p.next == 0 {
		return
	}
	p.sound = later(p.sound, later(time.UnixMilli(t.state.Created), k.histories.of(t.state).complete))
	batches, _ := batchesOf(p, in) // the caller reports an error
	next := p.next
	for _, b := range batches {
		if now.Sub(p.sound).Milliseconds() > t.tombstoneMillis && hasGap(b, next) {
			k.histories.lose(t.state, missedDeletions)
			k.WarnOnce("%s: %s%s", topicObject(t.name), missedDeletions.What, importAfresh)
			return
		}
		p.noteWritten(b.MaxTimestamp())
		next = max(next, b.LastOffset()+1)
	}
}

// noteWritten records the timestamp of a copied record. Any tombstone that is still to be copied is
// newer.
func (p *kafkaPartition) noteWritten(millis int64) {
	if at := time.UnixMilli(millis); at.Before(time.Now()) {
		p.sound = later(p.sound, at)
	}
}

// hasGap reports whether any offset between the given one and the batch's end has no record.
func hasGap(b record.Batch, from int64) bool {
	want := b.LastOffset() + 1 - from
	if b.BaseOffset() >= from || want <= 0 {
		return int64(b.Count()) < want
	}
	for it := b.Iter(new(record.Scratch)); it.Next(); {
		if it.Offset() >= from {
			want--
		}
	}
	return want > 0
}

// keepsDeletedKeys reports whether a topic may still hold keys that the source has deleted. It is
// false for a finished topic, which can no longer be reimported.
func (k *Kafka) keepsDeletedKeys(t *kafkaTopic) bool {
	return !t.flowsBack() && slices.Contains(k.histories.of(t.state).losses, missedDeletions)
}

func (k *Kafka) leaveMissedDeletions() {
	for _, t := range k.topics {
		if k.keepsDeletedKeys(t) {
			k.LeaveQuietly("the deletions in "+topicObject(t.name), errors.New(missedDeletions.What+importAfresh))
		}
	}
}
