package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/logstore/record"
)

// Each record that was copied back reveals its local offset. That offset is the import's end offset
// plus the record's sequence number, unless its last header is offsetHeader. Kafka's log therefore
// shows the progress of the reverse copy, whichever importer wrote it, and it serves to translate
// group offsets.

const (
	offsetHeader = "polylog-offset"
	sequenceMask = math.MaxInt32 // Kafka's sequence numbers wrap to 0 after this one
	probeBytes   = 64 << 10
)

// impliedOffset returns the local offset of a record without offsetHeader. The offset at Kafka is
// used only to count how often the sequence number has wrapped.
func (b *wayBack) impliedOffset(there, sequence int64) int64 {
	return there - (there-b.Finish-sequence)&sequenceMask
}

func offsetInHeader(headers []record.RecordHeader) (offset int64, found bool) {
	if len(headers) == 0 || string(headers[len(headers)-1].Key) != offsetHeader {
		return 0, false
	}
	offset, _ = strconv.ParseInt(string(headers[len(headers)-1].Value), 10, 64)
	return offset, true
}

// offsetPair is the offset of one record on both sides.
type offsetPair struct{ there, here int64 }

func (b *wayBack) isOwn(batch record.Batch) bool {
	return batch.ProducerID() == b.Producer && !batch.Control()
}

// pairs returns both offsets of each record in a batch that the importer wrote.
func (b *wayBack) pairs(batch record.Batch) (all []offsetPair, err error) {
	var headers []record.RecordHeader
	it := batch.Iter(new(record.Scratch))
	for it.Next() {
		headers = it.Record().AppendHeaders(headers[:0])
		here, found := offsetInHeader(headers)
		if !found {
			here = b.impliedOffset(it.Offset(), int64(batch.BaseSequence())+it.Offset()-batch.BaseOffset())
		}
		all = append(all, offsetPair{it.Offset(), here})
	}
	return all, it.Err()
}

// pass advances the position past the next batch in Kafka's log.
func (b *wayBack) pass(batch record.Batch) error {
	base, end := batch.BaseOffset(), batch.LastOffset()+1
	if end <= b.There {
		return nil
	}
	if !b.isOwn(batch) {
		b.unread += max(base-b.There, 0)
		b.Foreign, b.ForeignEnd, b.There = b.Foreign+end-max(base, b.There), end, end
		return nil
	}
	pairs, err := b.pairs(batch)
	if err != nil {
		return err
	}
	b.unread, b.There = max(b.unread+base-b.There, 0), base
	b.explainUnread(int64(batch.BaseSequence()))
	for _, r := range pairs {
		if r.here < b.Here {
			b.Repeats++
		}
		b.Here, b.There = max(b.Here, r.here+1), r.there+1
	}
	b.Here += end - b.There // compaction at Kafka has removed the batch's last records
	b.There, b.Sequence = end, (int64(batch.BaseSequence())+end-base)&sequenceMask
	b.noteEqual()
	return nil
}

// explainUnread works out how many of the unreadable offsets were the importer's own records, from
// the sequence number that follows them. Each of those used at least one local offset.
func (b *wayBack) explainUnread(sequence int64) {
	own := (sequence - b.Sequence) & sequenceMask
	if own > b.unread { // the sequence number has decreased, so a duplicate batch follows
		own = 0
	}
	if own < b.unread {
		b.Foreign, b.ForeignEnd = b.Foreign+b.unread-own, b.There
	}
	b.Here, b.Sequence, b.unread = b.Here+own, (b.Sequence+own)&sequenceMask, 0
}

func (b *wayBack) noteEqual() {
	if b.Foreign+b.Repeats == 0 && b.Here == b.There {
		b.Equal = b.Here
	}
}

// readAllTails reads the records that Kafka's partitions hold beyond their positions.
func (k *Kafka) readAllTails(ctx context.Context) error {
	all := k.backByLeader(func(p *kafkaPartition) bool { return p.end != p.back.There || p.back.unread > 0 })
	return importer.Each(ctx, len(all), all, func(ctx context.Context, led []*kafkaPartition) error {
		k.readTails(ctx, led)
		return nil
	})
}

// readTails advances the positions of a leader's partitions to Kafka's end offsets, or pauses the
// partitions that fail.
func (k *Kafka) readTails(ctx context.Context, led []*kafkaPartition) {
	for led = slices.SortedFunc(slices.Values(led), byTopic); len(led) > 0; {
		asked, moved := time.Now(), false
		answers, err := k.fetchUncommitted(ctx, led, fetchesBytes/2, func(p *kafkaPartition) int64 { return max(p.back.There, p.start) })
		led = slices.DeleteFunc(led, func(p *kafkaPartition) bool {
			b, before, failure := p.back, p.back.There, err
			b.seen = (time.Time{})
			if err == nil {
				failure = k.passAnswer(ctx, p, answers[p])
			}
			moved = moved || b.There > before
			switch {
			case failure != nil:
				k.hold(ctx, p, failure)
			case b.There < answers[p].HighWatermark:
				return false
			default:
				b.seen, p.end = asked, max(p.end, b.There)
				if int(p.index) < len(p.topic.state.Heads) && b.Here >= p.topic.state.Heads[p.index] {
					b.trouble = nil // no records are waiting
				}
			}
			return true
		})
		if !moved {
			break
		}
	}
	for _, p := range led {
		k.hold(ctx, p, fmt.Errorf("the source returns no records of %v from offset %d on", p, p.back.There))
	}
}

func (k *Kafka) passAnswer(ctx context.Context, p *kafkaPartition, in *kmsg.FetchResponseTopicPartition) error {
	b := p.back
	batches, err := batchesOf(p, in)
	if err == nil && in.HighWatermark < b.There || errors.Is(err, kerr.OffsetOutOfRange) && p.end < b.There {
		return importer.Permanentf("%v no longer reaches offset %d at the source, which has lost records", p, b.There)
	}
	if err != nil {
		return err
	}
	if p.start > b.There {
		b.unread, b.There = b.unread+p.start-b.There, p.start
	}
	for _, batch := range batches {
		if err := b.pass(batch); err != nil {
			return fromKafka(err, "reading %v", p)
		}
	}
	if b.unread > 0 && b.There >= in.HighWatermark {
		return k.askForSequence(ctx, p)
	}
	return nil
}

// askForSequence asks Kafka for the producer's sequence number, to account for deleted offsets at
// the end of the log. If Kafka has forgotten the producer, the records are copied again rather than
// skipped.
func (k *Kafka) askForSequence(ctx context.Context, p *kafkaPartition) error {
	ctx, cancel := context.WithTimeout(ctx, importer.AnswerTimeout)
	defer cancel()
	b := p.back
	described, err := k.admin.DescribeProducers(ctx, kadm.TopicsSet{p.topic.name: {p.index: {}}})
	in := described[p.topic.name].Partitions[p.index]
	if err = cmp.Or(err, in.Err); err != nil {
		return fromKafka(err, "describing the producers of %v", p)
	}
	sequence := b.Sequence
	if own, isKnown := in.ActiveProducers[b.Producer]; isKnown {
		sequence = int64(own.LastSequence) + 1
	}
	if (sequence-b.Sequence)&sequenceMask > b.unread {
		return fmt.Errorf("another importer is writing %v", p)
	}
	b.explainUnread(sequence)
	b.noteEqual()
	return nil
}

func byTopic(a, b *kafkaPartition) int {
	return cmp.Or(cmp.Compare(a.topic.name, b.topic.name), cmp.Compare(a.index, b.index))
}

// fetchUncommitted fetches from one leader without waiting. Another producer's open transaction
// must not hide what follows it.
func (k *Kafka) fetchUncommitted(ctx context.Context, led []*kafkaPartition, maxBytes int32, from func(*kafkaPartition) int64,
) (map[*kafkaPartition]*kmsg.FetchResponseTopicPartition, error) {
	req, asked := kmsg.NewPtrFetchRequest(), kafkaPlaces{}
	req.MaxBytes = maxBytes
	for _, p := range led {
		asked.addFetch(req, p, from(p))
	}
	return asked.fetch(ctx, k.backClient, led[0].leader, req)
}

func batchesOf(p *kafkaPartition, in *kmsg.FetchResponseTopicPartition) (batches []record.Batch, err error) {
	if in == nil {
		return nil, fmt.Errorf("the source's response lacks %v", p)
	}
	if in.ErrorCode == kerr.OffsetOutOfRange.Code { // the next scan of the source finds the new bounds
		return nil, fmt.Errorf("fetching %v at the source: %w", p, kerr.OffsetOutOfRange)
	}
	if err := kerr.ErrorForCode(in.ErrorCode); err != nil {
		return nil, fromKafka(err, "fetching %v", p)
	}
	for raw := in.RecordBatches; len(raw) > 0; {
		var b record.Batch
		if b, raw, err = record.Parse(raw); errors.Is(err, record.ErrTruncated) {
			break // the response's size limit may truncate its last batch
		} else if err != nil {
			return nil, fromKafka(err, "reading %v", p)
		}
		batches = append(batches, b)
	}
	return batches, nil
}

// ownRecords returns the first few records that the importer has written to Kafka, within Kafka's
// offsets [from, to). The result is empty only if that range has no such record.
func (k *Kafka) ownRecords(ctx context.Context, p *kafkaPartition, from, to int64) (found []offsetPair, err error) {
	for len(found) == 0 && from < to {
		answers, err := k.fetchUncommitted(ctx, []*kafkaPartition{p}, probeBytes, func(*kafkaPartition) int64 { return from })
		if err != nil {
			return nil, err
		}
		batches, err := batchesOf(p, answers[p])
		if err != nil || len(batches) == 0 || batches[len(batches)-1].LastOffset() < from {
			return nil, cmp.Or(err, fmt.Errorf("the source returns no records of %v from offset %d on", p, from))
		}
		for _, batch := range batches {
			if !p.back.isOwn(batch) {
				continue
			}
			pairs, err := p.back.pairs(batch)
			if err != nil {
				return nil, fromKafka(err, "reading %v", p)
			}
			found = append(found, slices.DeleteFunc(pairs, func(r offsetPair) bool { return r.there < from || r.there >= to })...)
		}
		from = batches[len(batches)-1].LastOffset() + 1
	}
	return found, nil
}

// searchHere translates a group's offset at Kafka, which lies between Equal and There, to a local
// offset.
func (k *Kafka) searchHere(ctx context.Context, p *kafkaPartition, there int64) (int64, error) {
	b := p.back
	if there < p.start { // the record was deleted, and this is the lowest offset that it can have had
		return max(b.Equal, there-b.Foreign-b.Repeats), nil
	}
	found, err := k.ownRecords(ctx, p, there, b.There)
	if len(found) == 0 {
		return b.Here, err
	}
	return found[0].here, nil
}

var errRemovedThere = errors.New("the source has removed the records that the group is to read next")

// searchThere translates a group's local offset, which lies between Equal and Here, to Kafka's.
func (k *Kafka) searchThere(ctx context.Context, p *kafkaPartition, here int64) (int64, error) {
	b := p.back
	low, high := max(b.Equal, p.start), b.There
	probe := high - (b.Here - here) // exact if no gap follows, and close for a group without lag
	for ; low < high; probe = (low + high) / 2 {
		probe = min(max(probe, low), high-1)
		if b.Repeats > 0 { // with duplicates, the offsets are not ascending
			probe = low
		}
		found, err := k.ownRecords(ctx, p, probe, high)
		if err != nil {
			return 0, err
		}
		switch i := slices.IndexFunc(found, func(r offsetPair) bool { return r.here >= here }); {
		case i > 0 || i == 0 && found[0].here == here:
			return found[i].there, nil
		case i == 0 || len(found) == 0:
			high = probe
		default:
			low = found[len(found)-1].there + 1
		}
	}
	// A later offset would be translated back to a higher local one, and the group would skip records.
	if p.start > b.Equal && low == p.start {
		return 0, errRemovedThere
	}
	return low, nil
}
