package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/logstore/record"
)

// With Back, the records that a finished topic receives here are copied back to Kafka. All
// instances of the importer write a partition with the same stored producer id, so Kafka rejects a
// batch that does not continue its log. A position never advances on a produce response. It
// advances only by reading Kafka's log, which tail.go does (docs/internals/kafka-rollback.md).

// wayBack is the state of a partition that is copied back to Kafka. While records are copied, it
// belongs to the goroutine for the partition's leader. Otherwise it belongs to the main loop.
type wayBack struct {
	importapi.Position
	stored importapi.Position // the position that the node has stored

	unread int64     // number of offsets below There that Kafka deleted before the importer could read them
	seen   time.Time // send time of the last request that showed that Kafka's log ends at There

	first   int64 // local offset of the first record in the last batch that was built
	trouble error // why the records are waiting
	retry   time.Time
}

const (
	// freshTime is how long after reading Kafka's end offset a write is still allowed. Kafka forgets
	// an idle producer id, and would then accept an outdated batch from an importer that was frozen.
	freshTime = 10 * time.Second
	// refusedPause is the retry delay for a partition whose failure needs an operator.
	refusedPause  = 3 * time.Second
	batchBytesMax = 1_000_000
)

// flowsBack reports whether the topic's producers use Polylog, or did until `import reopen`.
func (t *kafkaTopic) flowsBack() bool { return t.state.Finished || t.state.Back != nil }

// adopt loads the position that the node has stored, unless the partition is already past it.
func (p *kafkaPartition) adopt(all []*importapi.Position) {
	if int(p.index) >= len(all) || all[p.index] == nil {
		p.back = nil
		return
	}
	stored := *all[p.index]
	if b := p.back; b == nil || b.Producer != stored.Producer || b.Finish != stored.Finish {
		p.back = &wayBack{Position: stored}
	} else if stored.There > b.There || stored.There == b.There && stored.Here > b.Here {
		b.Position, b.unread = stored, 0
	}
	p.back.stored = stored
}

func (b *wayBack) isFresh(within time.Duration) bool { return isWithin(b.seen, within) }

// isWithin reports whether a time is recent. It also checks the wall clock, because the monotonic
// clock stops while a machine is suspended.
func isWithin(at time.Time, d time.Duration) bool {
	return time.Since(at) < d && time.Since(at.Round(0)) < d
}

// lookKey is the context key for the time of a write's oldest reading of Kafka's log.
type lookKey struct{}

// dial refuses to connect for a write whose reading of Kafka's log is too old. An importer can
// freeze after its last check, but Kafka closes idle connections long before a producer id expires.
func (k *Kafka) dial(ctx context.Context, _, address string) (net.Conn, error) {
	conn, err := importer.Dial(ctx, address, k.TLS)
	if seen, isWrite := ctx.Value(lookKey{}).(time.Time); err == nil && isWrite && !isWithin(seen, freshTime) {
		return nil, errors.Join(errors.New("its end offset must be checked again before a write"), conn.Close())
	}
	return conn, err
}

// backlog returns how many offsets still have to be copied back.
func (t *kafkaTopic) backlog() (n int64) {
	for i, head := range t.state.Heads {
		from := t.state.Ends[i]
		if i < len(t.partitions) && t.partitions[i].back != nil {
			from = t.partitions[i].back.Here
		}
		n += max(head-from, 0)
	}
	return n
}

// backByLeader returns the selected partitions that are copied back, grouped by leader.
func (k *Kafka) backByLeader(chosen func(*kafkaPartition) bool) [][]*kafkaPartition {
	byLeader := map[int32][]*kafkaPartition{}
	for _, t := range k.sortedTopics() {
		for _, p := range t.partitions {
			if p.back != nil && chosen(p) {
				byLeader[p.leader] = append(byLeader[p.leader], p)
			}
		}
	}
	return slices.Collect(maps.Values(byLeader))
}

// beginBack stores a first position for the partitions of finished topics that have none. They get
// a new producer id, because Kafka may still know an earlier one in a reopened topic.
func (k *Kafka) beginBack(ctx context.Context) error {
	var first []importapi.BackPosition
	var waiting []*kafkaTopic
	for _, t := range k.sortedTopics() {
		before := len(first)
		for _, p := range t.partitions[:min(len(t.partitions), len(t.state.Ends))] {
			if t.state.Finished && p.back == nil {
				at := importapi.Position{Finish: p.next, Here: p.next, There: p.next, Equal: p.next}
				first = append(first, importapi.BackPosition{Position: at, Topic: t.requested.Name, Partition: int(p.index)})
			}
		}
		if len(first) > before {
			waiting = append(waiting, t)
		}
	}
	if len(first) == 0 {
		return nil
	}
	id, err := k.newProducerID(ctx)
	for _, t := range waiting {
		t.notBegun = err
		if err != nil {
			k.warnOfWait(t, err)
		}
	}
	if err != nil {
		return ctx.Err()
	}
	for i := range first {
		first[i].Producer = id
	}
	if err := k.Post(ctx, k.Vhost, "back-positions", first, nil); err != nil {
		return err
	}
	return k.readStates(ctx) // a second importer may have stored its id first
}

func (k *Kafka) newProducerID(ctx context.Context) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, importer.AnswerTimeout)
	defer cancel()
	res, err := kmsg.NewPtrInitProducerIDRequest().RequestWith(ctx, k.backClient)
	if err == nil {
		err = kerr.ErrorForCode(res.ErrorCode)
	}
	if err != nil {
		return 0, fromKafka(err, "getting a producer id, which needs the Write permission on a topic,")
	}
	return res.ProducerID, nil
}

func (k *Kafka) storePositions(ctx context.Context) error {
	var moved []importapi.BackPosition
	for _, p := range slices.Concat(k.backByLeader(func(p *kafkaPartition) bool { return p.back.unread == 0 })...) {
		if p.back.Position != p.back.stored {
			moved = append(moved, importapi.BackPosition{Position: p.back.Position, Topic: p.topic.requested.Name, Partition: int(p.index)})
		}
	}
	if len(moved) == 0 {
		return nil
	}
	return k.Post(ctx, k.Vhost, "back-positions", moved, nil)
}

// copyBack copies records to Kafka until a deadline. It returns only the node's errors. A failure
// of a Kafka broker or partition just delays the affected records.
func (k *Kafka) copyBack(ctx context.Context, until time.Time) error {
	all := k.backByLeader(func(*kafkaPartition) bool { return true })
	return importer.Each(ctx, len(all), all, func(ctx context.Context, led []*kafkaPartition) (err error) {
		for err == nil && time.Now().Before(until) {
			ready := slices.DeleteFunc(slices.Clone(led), func(p *kafkaPartition) bool { return time.Now().Before(p.back.retry) })
			if wait := min(time.Until(until), importer.RetryPause); len(ready) == 0 {
				err = tick.Sleep(ctx, wait)
			} else {
				err = k.stepBack(ctx, ready, wait)
			}
		}
		return err
	})
}

// stepBack sends one batch to each partition of a leader that has records waiting.
func (k *Kafka) stepBack(ctx context.Context, led []*kafkaPartition, wait time.Duration) error {
	slices.SortStableFunc(led, func(a, b *kafkaPartition) int { return a.served.Compare(b.served) })
	fetch := importapi.BackFetch{WaitMillis: wait.Milliseconds()}
	for _, p := range led {
		fetch.Reads = append(fetch.Reads, importapi.BackRead{
			Topic: p.topic.requested.Name, Partition: int(p.index), From: p.back.Here, Bytes: p.topic.batchBytes(), Producer: p.back.Producer,
		})
	}
	var pieces []importapi.BackPiece
	if err := k.Post(ctx, k.Vhost, "back-records", fetch, &pieces); err != nil {
		return err
	}
	var stale []*kafkaPartition
	for _, piece := range pieces {
		p := led[piece.Read]
		p.served = time.Now()
		if piece.IsOver { // the next round drops the position
			p.back.retry = p.served.Add(refusedPause)
		} else if piece.Error != "" {
			k.hold(ctx, p, importer.Permanentf("reading %v here: %s", p, piece.Error))
		} else if !p.back.isFresh(freshTime/5) || piece.Removed+piece.Purged > 0 {
			stale = append(stale, p)
		}
	}
	k.readTails(ctx, stale)
	batches := map[*kafkaPartition][]byte{}
	for _, piece := range pieces {
		p, from := led[piece.Read], fetch.Reads[piece.Read].From
		if p.back.Here != from || p.back.retry.After(p.served) { // another importer has advanced the position, or p is waiting for a retry
			continue
		}
		if piece.Removed > 0 {
			if isPurged, err := k.isPurgedHere(ctx, p, from+piece.Removed); err != nil {
				return err
			} else if !isPurged {
				k.loseOnTheWayBack(p, fmt.Errorf("the offsets %d to %d were removed here before they could flow back", from, from+piece.Removed-1))
			}
		}
		if piece.Purged > 0 {
			k.loseOnTheWayBack(p, fmt.Errorf("the offsets %d to %d have waited for longer than delete.retention.ms, "+
				"so keys that were deleted there may still exist at the source", from, from+piece.Purged-1))
		}
		switch batch, err := p.back.nextBatch(piece.Batches, p.topic); {
		case err != nil:
			k.hold(ctx, p, importer.Permanentf("reading %v here: %v", p, err))
		case batch == nil:
			p.back.Here, p.back.trouble = piece.To, nil
		default:
			batches[p] = batch
		}
	}
	k.sendBack(ctx, batches)
	return ctx.Err()
}

func (t *kafkaTopic) batchBytes() int {
	if t.messageBytes > 0 {
		return min(t.messageBytes, batchBytesMax)
	}
	return batchBytesMax
}

// nextBatch builds the batch that continues Kafka's log, or returns nil if there is no record. Only
// a batch of one record exceeds the limit. It uses a codec that the producers have used, because
// the consumers may support no other.
func (b *wayBack) nextBatch(raw []byte, t *kafkaTopic) ([]byte, error) {
	out, limit := record.NewBuilder(), t.batchBytes()
	out.SetProducer(b.Producer, 0, int32(b.Sequence))
	var codec record.Codec
	var scratch record.Scratch
	var headers []record.RecordHeader
	for isFull := false; len(raw) > 0 && !isFull; {
		in, rest, err := record.Parse(raw)
		if err != nil {
			return nil, err
		}
		raw = rest
		if out.Len() == 0 {
			codec = in.Codec()
		}
		it := in.Iter(&scratch)
		for !isFull && it.Next() {
			if it.Offset() < b.Here {
				continue
			}
			r, n, mark := it.Record(), int64(out.Len()), out.Mark()
			if n == 0 {
				b.first = it.Offset()
			}
			headers = r.AppendHeaders(headers[:0])
			// An application may have copied the header from another record, and that stale value must not
			// be used.
			if _, hasOne := offsetInHeader(headers); hasOne || it.Offset() != b.impliedOffset(b.There+n, b.Sequence+n) {
				headers = append(headers, record.RecordHeader{Key: []byte(offsetHeader), Value: strconv.AppendInt(nil, it.Offset(), 10)})
			}
			// Kafka would reject a record without a key. A unique key keeps it, as Polylog does.
			if r.Key == nil && t.isCompacted {
				r.Key = fmt.Appendf(nil, "%s-%d", offsetHeader, it.Offset())
			}
			out.Append(it.Timestamp(), r.Key, r.Value, headers)
			if isFull = out.Size() > limit; isFull && n > 0 {
				out.Rewind(mark)
			}
		}
		if it.Err() != nil {
			return nil, it.Err()
		}
	}
	if out.Len() == 0 {
		return nil, nil
	}
	return compressBatch(out, codec)
}

// compressBatch leaves a batch as it is unless the codec makes it smaller.
func compressBatch(b *record.Builder, codec record.Codec) ([]byte, error) {
	b.SetCodec(codec)
	if packed, err := b.AppendTo(nil); err == nil && (codec == record.None || len(packed) < b.Size()) {
		return packed, nil
	}
	b.SetCodec(record.None)
	return b.AppendTo(nil)
}

// sendBack writes batches to one leader, and then reads Kafka's log to learn the outcome.
func (k *Kafka) sendBack(ctx context.Context, batches map[*kafkaPartition][]byte) {
	maps.DeleteFunc(batches, func(p *kafkaPartition, _ []byte) bool { return !p.back.isFresh(freshTime) })
	if len(batches) == 0 || ctx.Err() != nil {
		return
	}
	// After Ctrl-C the stored position and the summary must still count what Kafka has accepted.
	ctx, cancel := importer.WithGrace(ctx)
	defer cancel()
	led, before := slices.SortedFunc(maps.Keys(batches), byTopic), map[*kafkaPartition]int64{}
	for _, p := range led {
		before[p] = p.back.Here
	}
	refusals := k.produce(ctx, led, batches)
	k.readTails(ctx, led)
	for _, p := range led {
		if n := p.back.Here - before[p]; n > 0 {
			p.back.trouble, p.sentBack = nil, p.sentBack+n
			k.Done.Add(n)
		} else if err := refusals[p]; err != nil {
			k.hold(ctx, p, err)
		} else if !p.back.retry.After(p.served) {
			k.hold(ctx, p, fmt.Errorf("the source has confirmed a batch of %v, but does not return it", p))
		}
	}
}

func (k *Kafka) produce(ctx context.Context, led []*kafkaPartition, batches map[*kafkaPartition][]byte) map[*kafkaPartition]error {
	req, asked := kmsg.NewPtrProduceRequest(), kafkaPlaces{}
	req.Acks, req.TimeoutMillis = -1, int32(freshTime.Milliseconds())
	for _, p := range led {
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != p.topic.name {
			req.Topics = append(req.Topics, kmsg.ProduceRequestTopic{Topic: p.topic.name, TopicID: p.topic.id})
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.ProduceRequestTopicPartition{Partition: p.index, Records: batches[p]})
		asked.add(p)
	}
	oldest := slices.MinFunc(led, func(a, b *kafkaPartition) int { return a.back.seen.Compare(b.back.seen) })
	ctx, cancel := context.WithTimeout(context.WithValue(ctx, lookKey{}, oldest.back.seen), importer.AnswerTimeout)
	defer cancel()
	refusals := map[*kafkaPartition]error{}
	res, err := req.RequestWith(ctx, k.backClient.Broker(int(led[0].leader)))
	if err != nil {
		for _, p := range led {
			refusals[p] = fromKafka(err, "writing to broker %d", p.leader)
		}
		return refusals
	}
	for _, t := range res.Topics {
		for _, in := range t.Partitions {
			if p := asked[kafkaPlace{t.Topic, t.TopicID, in.Partition}]; p != nil {
				refusals[p] = fromKafka(p.withAdvice(kerr.ErrorForCode(in.ErrorCode), batches[p]), "writing %v", p)
			}
		}
	}
	return refusals
}

// withAdvice adds the remedy to Kafka's error for a batch.
func (p *kafkaPartition) withAdvice(err error, batch []byte) error {
	switch {
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		return fmt.Errorf("%w The user needs the Write permission", err)
	case errors.Is(err, kerr.MessageTooLarge):
		return fmt.Errorf("%w. %s", err, p.adviceOnSize(batch))
	case errors.Is(err, kerr.InvalidTimestamp):
		return fmt.Errorf("%w Raise message.timestamp.after.max.ms and message.timestamp.before.max.ms of the topic there", err)
	}
	return err
}

// adviceOnSize names the record that blocks the partition. A dead letter or a will can be too
// large, and some operators cannot raise Kafka's limit, so the advice includes an alternative.
func (p *kafkaPartition) adviceOnSize(batch []byte) string {
	raise := fmt.Sprintf("Raise max.message.bytes of the topic in Kafka to at least %d", len(batch))
	if b, _, err := record.Parse(batch); err != nil || b.Count() > 1 { // the next scan of the source finds the lower limit
		return raise
	}
	advice := fmt.Sprintf("The record at offset %d in Polylog blocks all later records. %s", p.back.first, raise)
	if p.topic.isCompacted { // a compacted topic rejects DeleteRecords
		return advice
	}
	return fmt.Sprintf("%s. Or skip it: when Polylog's consumers have read it, "+
		"delete the partition's records before offset %d in Polylog", advice, p.back.first+1)
}

// hold pauses a partition after a failure, and schedules a retry.
func (k *Kafka) hold(ctx context.Context, p *kafkaPartition, why error) {
	p.back.retry = time.Now().Add(importer.RetryPause)
	if ctx.Err() != nil {
		return
	}
	if p.back.trouble != nil && importer.IsPermanent(why) {
		p.back.retry = time.Now().Add(refusedPause)
	}
	if p.back.trouble != nil { // a leader change, or a race with a second importer, resolves immediately
		k.warnOfWait(p.topic, why)
	}
	p.back.trouble = why
}

// warnOfWait warns once a minute for each topic.
func (k *Kafka) warnOfWait(t *kafkaTopic, why error) {
	if t.waitWarnings.Due(time.Now(), time.Minute) {
		k.Warn(fmt.Sprintf("the reverse replication of topic '%s' waits, and is tried again: %v", t.name, why))
	}
}
