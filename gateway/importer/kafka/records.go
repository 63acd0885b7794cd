package kafka

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/logstore/record"
)

// Records are fetched with raw requests, and their batches are forwarded unchanged. The client
// library's consumer would decompress them, and would not report its position if the last offsets
// have no records.

const (
	// fetchesBytes limits the responses of all source brokers together, and fetchMin is the minimum
	// limit for one response.
	fetchesBytes, fetchMin = 8 << 20, 1 << 20
	fetchWait              = 250 * time.Millisecond
)

// copyRecords copies records up to the end offsets from the last scan, or else until a deadline.
func (k *Kafka) copyRecords(ctx context.Context, until time.Time) error {
	byLeader := map[int32][]*kafkaPartition{}
	for _, t := range k.sortedTopics() {
		if !t.flowsBack() {
			for _, p := range t.partitions {
				byLeader[p.leader] = append(byLeader[p.leader], p)
			}
		}
	}
	return importer.Each(ctx, len(byLeader), slices.Collect(maps.Values(byLeader)), func(ctx context.Context, led []*kafkaPartition) error {
		return k.copyFromLeader(ctx, led, int32(max(fetchesBytes/len(byLeader), fetchMin)), until)
	})
}

// copyFromLeader copies from one leader. It fetches the next response while the node stores the
// previous one.
func (k *Kafka) copyFromLeader(ctx context.Context, led []*kafkaPartition, maxBytes int32, until time.Time) error {
	stored := make(chan error, 1)
	stored <- nil
	for moved := time.Now(); ; {
		if until.IsZero() {
			led = slices.DeleteFunc(led, func(p *kafkaPartition) bool { return p.next >= p.stable })
		}
		if len(led) == 0 || !until.IsZero() && time.Now().After(until) {
			return <-stored
		}
		// A broker fills its response in request order, so the order decides which partitions wait.
		slices.SortStableFunc(led, func(a, b *kafkaPartition) int { return a.served.Compare(b.served) })
		s, err := k.fetch(ctx, led, maxBytes)
		if err = cmp.Or(<-stored, err); err != nil {
			return err
		}
		if len(s.pieces) > 0 {
			moved = time.Now()
		} else if until.IsZero() && time.Since(moved) > importer.AnswerTimeout {
			return ofTopic(led[0].topic.name, fmt.Errorf("the source returns no records of %v from offset %d on", led[0], led[0].next))
		}
		go func() { stored <- k.store(ctx, s) }()
	}
}

// shipment holds the records from one fetch.
type shipment struct {
	pieces  []importapi.Piece
	topics  []string   // Kafka's topic name for each piece
	batches [][][]byte // the batches of each piece
	offsets int64
	records map[*kafkaPartition]int64
}

func (k *Kafka) store(ctx context.Context, s *shipment) error {
	if len(s.pieces) == 0 {
		return nil
	}
	err := k.postPieces(ctx, s.pieces, s.batches)
	if importer.IsPermanent(err) {
		return k.findRefused(ctx, s, err)
	}
	if err != nil {
		return err
	}
	k.Done.Add(s.offsets)
	for p, n := range s.records {
		p.copied += n
	}
	return nil
}

func (k *Kafka) postPieces(ctx context.Context, pieces []importapi.Piece, batches [][][]byte) error {
	line, err := json.Marshal(pieces)
	if err != nil {
		return err
	}
	parts := append([][]byte{line, []byte("\n")}, slices.Concat(batches...)...)
	return k.Post(ctx, k.Vhost, "records", slices.Concat(parts...), nil)
}

// findRefused finds out which topic made the node refuse a request. It resends each topic's records
// separately, and returns the first error. Records that are already stored get status 412.
func (k *Kafka) findRefused(ctx context.Context, s *shipment, refusal error) error {
	for i, name := range s.topics {
		err := k.postPieces(ctx, s.pieces[i:i+1], s.batches[i:i+1])
		if importer.IsPermanent(err) {
			return ofTopic(name, err)
		}
	}
	return errors.New(refusal.Error()) // no piece fails on its own, so the next round may succeed
}

func (k *Kafka) fetch(ctx context.Context, led []*kafkaPartition, maxBytes int32) (*shipment, error) {
	asked, s := kafkaPlaces{}, &shipment{records: map[*kafkaPartition]int64{}}
	req := kmsg.NewPtrFetchRequest()
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes, req.IsolationLevel = int32(fetchWait.Milliseconds()), 1, maxBytes, 1
	for _, p := range led {
		if p.next < p.start && p.start == p.stable { // the source has removed all records
			s.add(p, nil, p.start)
		} else {
			asked.addFetch(req, p, p.fetchFrom())
		}
	}
	if len(asked) == 0 {
		return s, nil
	}
	answers, err := asked.fetch(ctx, k.client, led[0].leader, req)
	if err != nil {
		return nil, err
	}
	for _, p := range led {
		if in := answers[p]; in != nil {
			k.checkDeletions(p, in)
			if err := s.take(p, in); err != nil {
				return nil, ofTopic(p.topic.name, err)
			}
		}
	}
	return s, nil
}

// kafkaPlaces maps a response's partitions to those of the request. Depending on its version, the
// response identifies a topic by id or by name.
type kafkaPlaces map[kafkaPlace]*kafkaPartition

type kafkaPlace struct {
	name  string
	id    [16]byte
	index int32
}

func (asked kafkaPlaces) add(p *kafkaPartition) {
	asked[kafkaPlace{name: p.topic.name, index: p.index}], asked[kafkaPlace{id: p.topic.id, index: p.index}] = p, p
}

func (asked kafkaPlaces) addFetch(req *kmsg.FetchRequest, p *kafkaPartition, from int64) {
	if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != p.topic.name {
		req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: p.topic.name, TopicID: p.topic.id})
	}
	one := kmsg.NewFetchRequestTopicPartition()
	one.Partition, one.FetchOffset, one.PartitionMaxBytes = p.index, from, req.MaxBytes
	t := &req.Topics[len(req.Topics)-1]
	t.Partitions = append(t.Partitions, one)
	asked.add(p)
}

func (asked kafkaPlaces) fetch(ctx context.Context, client *kgo.Client, leader int32, req *kmsg.FetchRequest,
) (map[*kafkaPartition]*kmsg.FetchResponseTopicPartition, error) {
	ctx, cancel := context.WithTimeout(ctx, importer.AnswerTimeout)
	defer cancel()
	response, err := client.Broker(int(leader)).Request(ctx, compatibleFetch(req))
	res, _ := response.(*kmsg.FetchResponse)
	if err == nil {
		err = kerr.ErrorForCode(res.ErrorCode)
	}
	if err != nil {
		return nil, fromKafka(err, "fetching from broker %d", leader)
	}
	answers := map[*kafkaPartition]*kmsg.FetchResponseTopicPartition{}
	for _, t := range res.Topics {
		for i := range t.Partitions {
			if p := asked[kafkaPlace{t.Topic, t.TopicID, t.Partitions[i].Partition}]; p != nil {
				answers[p] = &t.Partitions[i]
			}
		}
	}
	return answers, nil
}

// from returns the first offset that is still to be fetched.
func (p *kafkaPartition) from() int64 { return max(p.next, p.start) }

// take adds the committed records from a partition's response.
func (s *shipment) take(p *kafkaPartition, in *kmsg.FetchResponseTopicPartition) error {
	if in.ErrorCode == kerr.OffsetOutOfRange.Code { // the next scan of the source finds the new bounds
		return fmt.Errorf("the source no longer has offset %d of %v", p.from(), p)
	}
	if err := kerr.ErrorForCode(in.ErrorCode); err != nil {
		return fromKafka(err, "fetching %v", p)
	}
	p.noteLast(in)
	batches, next, err := committed(in, p.from())
	if errors.Is(err, record.ErrMagic) {
		return importer.Permanent{Err: oldRecordsError(p)}
	}
	if err != nil {
		return fromKafka(err, "reading %v", p)
	}
	if next > p.from() {
		s.add(p, batches, next)
	}
	return nil
}

func (s *shipment) add(p *kafkaPartition, batches []record.Batch, next int64) {
	piece := importapi.Piece{Topic: p.topic.requested.Name, Partition: int(p.index), From: p.next, To: next}
	if p.last.offset == p.next-1 {
		piece.Before = p.last.checksum
	}
	var raw [][]byte
	for _, b := range batches {
		raw, piece.Bytes = append(raw, b.Bytes()), piece.Bytes+b.Len()
		s.records[p] += int64(b.Count())
	}
	s.topics, s.batches = append(s.topics, p.topic.name), append(s.batches, raw)
	s.pieces, s.offsets = append(s.pieces, piece), s.offsets+next-p.from()
	p.next, p.end, p.served = next, max(p.end, next), time.Now()
}

// committed returns the batches that a read_committed consumer gets from an offset on, and the
// offset at which it continues.
func committed(in *kmsg.FetchResponseTopicPartition, from int64) (batches []record.Batch, next int64, err error) {
	aborts := slices.SortedFunc(slices.Values(in.AbortedTransactions), func(a, b kmsg.FetchResponseTopicPartitionAbortedTransaction) int {
		return cmp.Compare(a.FirstOffset, b.FirstOffset)
	})
	aborted := map[int64]bool{} // keyed by producer id
	next = from
	for raw := in.RecordBatches; len(raw) > 0; {
		var b record.Batch
		if b, raw, err = record.Parse(raw); errors.Is(err, record.ErrTruncated) {
			break // the response's size limit may truncate its last batch
		} else if err != nil {
			return nil, 0, err
		}
		for ; len(aborts) > 0 && aborts[0].FirstOffset <= b.LastOffset(); aborts = aborts[1:] {
			aborted[aborts[0].ProducerID] = true
		}
		end := b.LastOffset() + 1
		switch {
		case b.Control():
			aborted[b.ProducerID()] = aborted[b.ProducerID()] && !isAbortMarker(b)
		case b.Count() == 0 || b.Transactional() && aborted[b.ProducerID()]:
		case b.BaseOffset() >= next:
			batches = append(batches, b)
		default:
			if batches, err = appendRest(batches, b, next); err != nil {
				return nil, 0, err
			}
		}
		next = max(next, end)
	}
	return batches, next, nil
}

// isAbortMarker reads a marker's key: a version and a type of 16 bits each, and type 0 aborts.
func isAbortMarker(b record.Batch) bool {
	it := b.Iter(nil)
	return it.Next() && len(it.Record().Key) >= 4 && it.Record().Key[2]|it.Record().Key[3] == 0
}

// appendRest appends a batch with the records of b from an offset on. DeleteRecords can move the
// start of a partition into a batch.
func appendRest(batches []record.Batch, b record.Batch, from int64) ([]record.Batch, error) {
	rest := record.NewBuilder()
	rest.SetBaseOffset(from)
	rest.SetLogAppendTime(b.LogAppendTime())
	if b.Codec() != record.None {
		rest.SetCodec(record.LZ4)
	}
	it := b.Iter(new(record.Scratch))
	for it.Next() {
		if r := it.Record(); it.Offset() >= from {
			rest.AppendAt(int32(it.Offset()-from), it.Timestamp(), r.Key, r.Value, r.AppendHeaders(nil))
		}
	}
	if it.Err() != nil || rest.Len() == 0 {
		return batches, it.Err()
	}
	built, err := rest.Build()
	return append(batches, built), err
}
