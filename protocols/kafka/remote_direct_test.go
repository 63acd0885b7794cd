package kafka

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestAPackIsReadLikeAnObjectAndItsRemoteRefCannotBeProduced(t *testing.T) {
	t.Parallel()
	faulty := buckettest.NewFaulty(buckettest.NewMemory())
	b := &broker{t: t, bucket: faulty, cache: 1}
	b.start(nil)
	store := b.opts.Store
	store.StartPacking(logstore.Packing{Permit: func(context.Context) (string, logstore.Condition, error) {
		return "packs/1/", logstore.KeyAbsent("fence"), nil
	}})
	direct := b.topic("direct", func(s *topic.Spec) { s.Config = map[string]string{topic.ConfigRemoteWrite: "direct"} })
	r, value := b.dial(), strings.Repeat("x", 5000)
	r.mustProduce(direct, value)
	chunk, err := store.Read(direct.Shards[0], 0, 1, &logstore.Buffer{HeadersOnly: true})
	if err != nil || len(chunk.Batches) != 1 || !chunk.Batches[0].IsRemoteRef() {
		t.Fatalf("the log has no stub: %v", err)
	}
	if p := r.produce(direct, 0, chunk.Batches[0].Bytes()); p.ErrorCode != codeUnsupportedCompressionType {
		t.Errorf("a producer's stub: %+v", p)
	}

	faulty.Set(buckettest.Hang)
	search, searcher := listRequest(7, "direct", timeMax), b.dial()
	searched := searcher.send(search)
	seed.Await(t, "the search makes way for local ones", func() bool { return len(b.server.searchingRemote) == 1 })
	req := patientFetch(direct)
	req.MinBytes = 1000
	corr := r.send(req)
	faulty.Set(buckettest.None)
	fetched := r.receive(req, corr).(*kmsg.FetchResponse).Topics[0].Partitions[0]
	if values := valuesOf(recordsOf(t, fetched.RecordBatches)); !slices.Equal(values, []string{value}) {
		t.Errorf("the fetch has %.20q", values)
	}
	if p := searcher.receive(search, searched).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]; p.ErrorCode != codeNone || p.Offset != 0 {
		t.Errorf("the search: %+v", p)
	}
}

// librdkafka's idempotent producer has five requests under way, and sends one for each answer.
func TestRequestsInFlightShareOneUpload(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const inFlight, rounds = 5, 20
		b := &broker{t: t, bucket: buckettest.NewMemory(), cache: 1}
		b.prepare(nil)
		b.server = New(b.opts)
		b.opts.Store.StartPacking(logstore.Packing{MinBytes: 1 << 10, Permit: func(context.Context) (string, logstore.Condition, error) {
			return "packs/1/", logstore.KeyAbsent("fence"), nil
		}})
		direct := b.topic("direct", func(s *topic.Spec) { s.Config = map[string]string{topic.ConfigRemoteWrite: "direct"} })
		r, half := b.dial(), strings.Repeat("x", 600)
		req := produceRequest(9, direct, 0, -1, batchOf(t, nil, half, half))
		for i := range int32(inFlight * (rounds + 1)) {
			if i >= inFlight {
				p := r.receive(req, r.corr-min(inFlight, inFlight*(rounds+1)-i)+1).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
				if p.ErrorCode != codeNone || p.BaseOffset != 2*int64(i-inFlight) {
					t.Fatalf("answer %d: %+v", i-inFlight, p)
				}
			}
			if time.Sleep(100 * time.Microsecond); i < inFlight*rounds {
				r.send(req)
			}
		}
		if stats := b.opts.Store.PackStats(); stats.Packs == 0 || stats.Bytes/stats.Packs < 4*1200 {
			t.Errorf("%d packs have %d bytes", stats.Packs, stats.Bytes)
		}
	})
}
