package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// listRequest asks for the offset of a time in partition 0.
func listRequest(version int16, name string, ts int64) *kmsg.ListOffsetsRequest {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version, req.ReplicaID = version, -1
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Timestamp = ts
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}}}
	return req
}

// timed makes a batch with a record for each time.
func timed(t *testing.T, times ...int64) []byte {
	t.Helper()
	b := record.NewBuilder()
	for _, ts := range times {
		b.Append(ts, nil, []byte("v"), nil)
	}
	raw, err := b.AppendTo(nil)
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

// Offsets are found by time, whatever order the times are in, and by the special times.
func TestListOffsets(t *testing.T) {
	t.Parallel()
	b := startBroker(t, nil)
	r := b.dial()
	b.topic("empty", nil)
	tp := b.topic("full", nil)
	for _, times := range [][]int64{{10, 20}, {30, 50, 40}, {45}, {60, 60}, {5}} { // offsets 0 1, 2 3 4, 5, 6 7, 8
		if p := r.produce(tp, 0, timed(t, times...)); p.ErrorCode != 0 {
			t.Fatalf("%+v", p)
		}
	}
	trimmed := b.topic("trimmed", nil)
	for range 3 {
		r.produce(trimmed, 0, timed(t, 10, 20))
	}
	b.trim(trimmed, 2)
	queue := b.topic("queue", func(s *topic.Spec) { s.AckPolicy = topic.Delete })
	for range 3 {
		r.produce(queue, 0, timed(t, 10, 20))
	}
	b.remove(queue, logstore.Range{From: 0, To: 3}, logstore.Range{From: 5, To: 6})
	drained := b.topic("drained", func(s *topic.Spec) { s.AckPolicy = topic.Delete })
	r.produce(drained, 0, timed(t, 10, 20))
	b.remove(drained, logstore.Range{From: 0, To: 2})

	for _, c := range []struct {
		topic      string
		ts         int64
		offset, at int64
	}{
		{"empty", -1, 0, -1}, {"empty", -2, 0, -1}, {"empty", -3, -1, -1}, {"empty", -4, 0, -1}, {"empty", -5, -1, -1}, {"empty", -6, -1, -1}, {"empty", 0, -1, -1},
		{"full", -1, 9, -1}, {"full", -2, 0, -1}, {"full", -3, 6, 60}, {"full", -4, 0, -1}, {"full", -5, -1, -1}, {"full", -6, -1, -1},
		{"full", 0, 0, 10}, {"full", 10, 0, 10}, {"full", 11, 1, 20}, {"full", 20, 1, 20}, {"full", 25, 2, 30}, {"full", 31, 3, 50}, {"full", 50, 3, 50},
		{"full", 51, 6, 60}, {"full", 60, 6, 60}, {"full", 61, -1, -1},
		{"trimmed", -1, 6, -1}, {"trimmed", -2, 2, -1}, {"trimmed", -3, 3, 20}, {"trimmed", 0, 2, 10}, {"trimmed", 20, 3, 20},
		{"queue", -1, 6, -1}, {"queue", -2, 3, -1}, {"queue", -3, 3, 20}, {"queue", 0, 3, 20},
		{"drained", -1, 2, -1}, {"drained", -2, 2, -1}, {"drained", -3, -1, -1}, {"drained", 0, -1, -1},
	} {
		p := r.ask(listRequest(11, c.topic, c.ts)).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
		if p.ErrorCode != 0 || p.Offset != c.offset || p.Timestamp != c.at || (c.offset >= 0) != (p.LeaderEpoch == 0) {
			t.Errorf("%s, time %d: error %d, offset %d, time %d, epoch %d; want offset %d, time %d", c.topic, c.ts, p.ErrorCode, p.Offset, p.Timestamp, p.LeaderEpoch, c.offset, c.at)
		}
	}
}

// A special time is for the versions that know it, and a partition for one time in a request.
func TestListOffsetsRefusals(t *testing.T) {
	t.Parallel()
	b := startBroker(t, nil)
	b.topic("example", nil)
	r := b.dial()
	since := map[int64]int16{-1: 1, -2: 1, -3: 7, -4: 8, -5: 9, -6: 11, -7: 99, -1 << 60: 99}
	for version := int16(1); version <= 11; version++ {
		for ts, from := range since {
			want := codeNone
			if version < from {
				want = codeUnsupportedVersion
			}
			if p := r.ask(listRequest(version, "example", ts)).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]; p.ErrorCode != want {
				t.Errorf("v%d, time %d: error %d, want %d", version, ts, p.ErrorCode, want)
			}
		}
	}
	req := listRequest(7, "example", -1)
	req.Topics[0].Partitions = append(req.Topics[0].Partitions, req.Topics[0].Partitions[0])
	for _, p := range r.ask(req).(*kmsg.ListOffsetsResponse).Topics[0].Partitions {
		if p.ErrorCode != codeInvalidRequest {
			t.Errorf("a partition twice: %+v", p)
		}
	}
	for name, partition := range map[string]int32{"none": 0, "example": 1} {
		req := listRequest(7, name, -1)
		req.Topics[0].Partitions[0].Partition = partition
		if p := r.ask(req).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]; p.ErrorCode != codeUnknownTopicOrPartition || p.Offset != -1 {
			t.Errorf("%s/%d: %+v", name, partition, p)
		}
	}
}

// The largest time is found among many, wherever it is.
func TestMaxTimestampAmongMany(t *testing.T) {
	t.Parallel()
	b := startBroker(t, nil)
	r := b.dial()
	for i, largest := range []int{0, 1, 17, 98, 99} {
		tp := b.topic("example"+string(rune('0'+i)), nil)
		for j := range 100 {
			ts := int64(1_700_000_000_000) + int64(j*37%100)*1000
			if j == largest {
				ts = 1_900_000_000_000
			}
			if p := r.produce(tp, 0, timed(t, ts)); p.ErrorCode != 0 {
				t.Fatalf("%+v", p)
			}
		}
		p := r.ask(listRequest(7, tp.Name, -3)).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
		if p.ErrorCode != 0 || p.Offset != int64(largest) || p.Timestamp != 1_900_000_000_000 {
			t.Errorf("%+v, want offset %d", p, largest)
		}
	}
}

func TestListOffsetsV0(t *testing.T) {
	t.Parallel()
	b := startBroker(t, nil)
	r := b.dial()
	r.produce(b.topic("events", nil), 0, timed(t, 100, 200, 300))
	for ts, want := range map[int64]int64{timeEarliest: 0, timeLatest: 3, 150: 1, 400: 3} {
		p := r.ask(listRequest(0, "events", ts)).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
		if p.ErrorCode != codeNone || len(p.OldStyleOffsets) != 1 || p.OldStyleOffsets[0] != want {
			t.Errorf("time %d: %v, error %d; want [%d]", ts, p.OldStyleOffsets, p.ErrorCode, want)
		}
	}
}

// A search by time goes by the records, whatever largest timestamp the producer claimed.
func TestListOffsetsWhenTheBatchHeaderIsWrong(t *testing.T) {
	t.Parallel()
	b := startBroker(t, nil)
	r := b.dial()
	batches := func(claimed int64) (all [][]byte) {
		for _, times := range [][]int64{{100, 200}, {300, 500, 400}, {450}} {
			all = append(all, timed(t, times...))
			record.SetMaxTimestamp(all[len(all)-1], claimed)
		}
		return all
	}
	for name, claimed := range map[string]int64{"unset": -1, "early": 1, "late": 9000} {
		tp := b.topic(name, nil)
		for _, raw := range batches(claimed) {
			r.produce(tp, 0, raw)
		}
		if first, _, err := record.Parse(r.fetch(tp, 0).RecordBatches); err != nil || first.MaxTimestamp() != 200 {
			t.Errorf("%s: the first batch is not served with its largest timestamp: %v", name, err)
		}
	}
	stored := b.topic("stored", nil) // as earlier releases have stored such batches
	for _, raw := range batches(-1) {
		batch, _, _ := record.Parse(raw)
		shard, _ := partition(stored, 0)
		if _, err := b.opts.Store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.AppendBatch(shard, batch)}}); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"unset", "early", "late", "stored"} {
		for ts, want := range map[int64]int64{0: 0, 250: 2, 420: 3, 501: -1, timeMax: 3} {
			p := r.ask(listRequest(7, name, ts)).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
			if p.ErrorCode != codeNone || p.Offset != want {
				t.Errorf("%s, time %d: offset %d, error %d; want %d", name, ts, p.Offset, p.ErrorCode, want)
			}
		}
	}
}
