package kafka

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// startTiered starts a broker with the topic "cold". Its offsets 0 to 3 are in the bucket, and 4
// and 5 are local. The record at offset n has the time 10n.
func startTiered(t *testing.T) (*broker, *buckettest.Faulty, *topic.Topic) {
	t.Helper()
	faulty := buckettest.NewFaulty(buckettest.NewMemory())
	b := &broker{t: t, bucket: faulty}
	b.start(nil)
	cold := b.topic("cold", func(s *topic.Spec) { s.Config = map[string]string{topic.ConfigRemoteStorage: "true"} })
	r := b.dial()
	for ts := int64(0); ts < 60; ts += 20 {
		r.produce(cold, 0, timed(t, ts, ts+10))
	}
	if _, ok, err := b.opts.Store.Offload(t.Context(), cold.Shards[0], logstore.Offload{Before: 4, MinBytes: 1}); !ok {
		t.Fatalf("nothing was moved: %v", err)
	}
	return b, faulty, cold
}

// patientFetch waits for records longer than a test does.
func patientFetch(topics ...*topic.Topic) *kmsg.FetchRequest {
	req := fetchRequest(12, topics[0], 0)
	req.MaxWaitMillis = int32(2 * patience.Milliseconds())
	for _, t := range topics[1:] {
		req.Topics = append(req.Topics, fetchRequest(12, t, 0).Topics...)
	}
	return req
}

func TestColdPartitionHoldsUpNoOther(t *testing.T) {
	t.Parallel()
	b, faulty, cold := startTiered(t)
	warm, r := b.topic("warm", nil), b.dial()
	r.mustProduce(warm, "here")
	faulty.Set(buckettest.Hang)
	got := r.ask(patientFetch(cold, warm)).(*kmsg.FetchResponse).Topics
	if p := got[0].Partitions[0]; p.ErrorCode != codeNone || len(p.RecordBatches) > 0 || p.HighWatermark != 6 || p.LogStartOffset != 0 {
		t.Errorf("the cold partition: %+v", p)
	}
	if values := valuesOf(recordsOf(t, got[1].Partitions[0].RecordBatches)); !slices.Equal(values, []string{"here"}) {
		t.Errorf("the local partition has %v", values)
	}

	// More searches hang than may run at once, and a local one is still answered.
	for range mostSearching + 1 {
		b.dial().send(listRequest(7, "cold", 10))
	}
	seed.Await(t, "the searches wait for the bucket", func() bool { return len(b.server.searchingRemote) > mostSearching })
	if p := r.ask(listRequest(7, "warm", 0)).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]; p.ErrorCode != codeNone || p.Offset != 0 {
		t.Errorf("a local search: %+v", p)
	}

	req := patientFetch(cold)
	corr := r.send(req)
	faulty.Set(buckettest.None)
	if n := len(recordsOf(t, r.receive(req, corr).(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches)); n < 4 {
		t.Errorf("the fetch that the download woke has %d records", n)
	}
}

func TestLostObjectIsAStorageError(t *testing.T) {
	t.Parallel()
	for _, fault := range []buckettest.Fault{buckettest.Lose, buckettest.Garble} {
		b, faulty, cold := startTiered(t)
		faulty.Set(fault)
		r := b.dial()
		if p := r.ask(patientFetch(cold)).(*kmsg.FetchResponse).Topics[0].Partitions[0]; p.ErrorCode != codeKafkaStorageError || len(p.RecordBatches) > 0 {
			t.Errorf("fault %d, fetch: %+v", fault, p)
		}
		if p := r.ask(listRequest(7, "cold", 10)).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]; p.ErrorCode != codeKafkaStorageError {
			t.Errorf("fault %d, search: %+v", fault, p)
		}
		if n := len(recordsOf(t, r.fetch(cold, 4).RecordBatches)); n != 2 {
			t.Errorf("fault %d: %d local records were read", fault, n)
		}
	}
}

func TestListOffsetsKnowsTheBucket(t *testing.T) {
	t.Parallel()
	b, _, cold := startTiered(t)
	r := b.dial()
	expect := func(want map[int64]int64) {
		t.Helper()
		for ts, offset := range want {
			if p := r.ask(listRequest(11, "cold", ts)).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]; p.ErrorCode != codeNone || p.Offset != offset {
				t.Errorf("time %d: got %+v, want offset %d", ts, p, offset)
			}
		}
	}
	expect(map[int64]int64{timeEarliest: 0, timeEarliestLocal: 4, timeLatestTiered: 3, timeEarliestPending: 4, timeMax: 5, 25: 3, 35: 4})
	b.trim(cold, 5)
	expect(map[int64]int64{timeEarliest: 5, timeEarliestLocal: 5, timeLatestTiered: -1, timeEarliestPending: 5})
}

func TestRemotePartitionsAreSearchedSideBySide(t *testing.T) {
	t.Parallel()
	const partitions = 5
	b, faulty, _ := startTiered(t)
	wide, r := b.topic("wide", func(s *topic.Spec) { s.Partitions = partitions }), b.dial()
	req := listRequest(7, "wide", 0)
	asked := req.Topics[0].Partitions[0]
	req.Topics[0].Partitions = nil
	for i, sh := range wide.Shards {
		asked.Partition, asked.Timestamp = int32(i), int64(10*(i%2))
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, asked)
		r.produce(wide, asked.Partition, timed(t, 0, 10))
		if _, ok, err := b.opts.Store.Offload(t.Context(), sh, logstore.Offload{Before: 2, MinBytes: 1}); !ok {
			t.Fatalf("nothing was moved: %v", err)
		}
	}
	faulty.Set(buckettest.Hang)
	corr := r.send(req)
	seed.Await(t, "all searches wait for the bucket", func() bool { return faulty.Hanging() == partitions })
	faulty.Set(buckettest.None)
	for i, p := range r.receive(req, corr).(*kmsg.ListOffsetsResponse).Topics[0].Partitions {
		if p.ErrorCode != codeNone || p.Offset != int64(i%2) {
			t.Errorf("partition %d: %+v", i, p)
		}
	}
}
