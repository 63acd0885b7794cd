package kafka

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// BenchmarkProduce measures requests of one partition with records of 1 KiB, eight in flight, over
// a socket and onto a log that leaves syncing to the system.
func BenchmarkProduce(b *testing.B) {
	for _, records := range []int{1, 10, 1000} {
		b.Run(fmt.Sprint(records), func(b *testing.B) {
			br := startBroker(b, nil)
			tp := br.topic("bench", func(s *topic.Spec) { s.Config = map[string]string{"max.message.bytes": "10000000"} })
			batch := batchOf(b, nil, strings.Split(strings.Repeat(strings.Repeat("x", 1024)+"\n", records-1)+strings.Repeat("x", 1024), "\n")...)
			r := br.dial()
			frame := r.f.AppendRequest(nil, produceRequest(9, tp, 0, -1, batch), 1)
			b.SetBytes(int64(len(batch)))
			b.ReportAllocs()
			inflight := make(chan struct{}, 8)
			done := make(chan struct{})
			b.ResetTimer()
			go func() {
				defer close(done)
				for range b.N {
					if _, _, err := r.receiveFrame(); err != nil {
						b.Error(err)
					}
					<-inflight
				}
			}()
			for range b.N {
				inflight <- struct{}{}
				r.conn.Write(frame)
			}
			<-done
			b.ReportMetric(float64(b.N*records)/b.Elapsed().Seconds(), "records/s")
		})
	}
}

// BenchmarkChecks measures all that a produce of 100 records of 1 KiB is checked for, without a
// login and for a user who has 10,000 ACLs.
func BenchmarkChecks(b *testing.B) {
	br := startBroker(b, withLogins)
	tp, table := br.topic("bench", nil), br.opts.Logins.Table()
	br.allow(access.KindTopic, "bench", access.OperationWrite)
	acls := make([]access.ACL, 10_000)
	for i := range acls {
		acls[i] = access.ACL{Vhost: "/", Principal: "ann", Host: "*", Kind: access.KindTopic, Name: fmt.Sprint(i), Operation: access.OperationRead}
	}
	must(b, table.AddACLs(b.Context(), "test", acls))
	req := produceRequest(9, tp, 0, -1, batchOf(b, nil, slices.Repeat([]string{strings.Repeat("x", 1024)}, 100)...))
	for _, id := range []access.Identity{{Name: access.AnonymousName, Anonymous: true}, {Name: "ann"}} {
		b.Run(id.Name, func(b *testing.B) {
			c := &call{server: br.server, conn: &connection{server: br.server, namespace: "/"}, version: 9, req: req}
			c.conn.login.principal.Store(table.Principal(id, "/", ""))
			for b.Loop() {
				if len(c.checkProduce(req, new(kmsg.ProduceResponse), 0)) != 1 {
					b.Fatal("the batch is refused")
				}
			}
		})
	}
}

// BenchmarkFetch measures fetches of 1 MiB in batches of different sizes, from the page cache over
// a socket.
func BenchmarkFetch(b *testing.B) {
	for _, size := range []int{1 << 10, 64 << 10, 1 << 20} {
		b.Run(fmt.Sprint(size>>10, "KiB"), func(b *testing.B) {
			br := startBroker(b, nil)
			tp := br.topic("bench", func(s *topic.Spec) { s.Config = map[string]string{"max.message.bytes": "10000000"} })
			r := br.dial()
			value := strings.Repeat("x", size-100)
			for range (8 << 20) / size {
				r.send(produceRequest(9, tp, 0, 0, batchOf(b, nil, value)))
			}
			r.mustProduce(tp, "end")
			b.SetBytes(1 << 20)
			b.ReportAllocs()
			frame := r.f.AppendRequest(nil, fetchRequest(12, tp, 0), 1)
			buf := make([]byte, 2<<20)
			b.ResetTimer()
			for range b.N {
				r.conn.Write(frame)
				r.in.Read(buf[:4])
				for n := int(buf[0])<<24 | int(buf[1])<<16 | int(buf[2])<<8 | int(buf[3]); n > 0; {
					k, err := r.in.Read(buf[:n])
					if err != nil {
						b.Fatal(err)
					}
					n -= k
				}
			}
		})
	}
}

// BenchmarkMetadata measures a request that is answered at once.
func BenchmarkMetadata(b *testing.B) {
	br := startBroker(b, nil)
	br.topic("bench", nil)
	r := br.dial()
	frame := r.f.AppendRequest(nil, metadataRequest(12, false, "bench"), 1)
	b.ReportAllocs()
	for b.Loop() {
		r.conn.Write(frame)
		r.receiveFrame()
	}
}

// BenchmarkProduceDurable measures small requests of many connections, one in flight on each, onto
// a log that syncs before it answers.
func BenchmarkProduceDurable(b *testing.B) {
	store, err := logstore.Open(logstore.Options{Dir: b.TempDir()})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { store.Close() })
	br := startBroker(b, func(o *Options) {
		o.Store = store
		o.Topics = topic.Open(topic.Options{Store: store, Now: time.Now, NewID: func() topic.ID { return topic.ID{1} }})
	})
	tp := br.topic("bench", nil)
	batch := batchOf(b, nil, strings.Repeat("x", 1024))
	b.SetParallelism(64)
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		r := br.dial()
		frame := r.f.AppendRequest(nil, produceRequest(9, tp, 0, -1, batch), 1)
		for pb.Next() {
			r.conn.Write(frame)
			if _, _, err := r.receiveFrame(); err != nil {
				b.Error(err)
				return
			}
		}
	})
}

// BenchmarkFullFetch measures a record for a consumer without a fetch session, such as librdkafka,
// whose every request and response names 5,000 quiet partitions. The client decodes nothing.
func BenchmarkFullFetch(b *testing.B) {
	for _, topics := range []int{1, 5000} {
		b.Run(fmt.Sprint("topics=", topics), func(b *testing.B) {
			br := startBroker(b, nil)
			req := kmsg.NewPtrFetchRequest()
			req.Version, req.MaxWaitMillis, req.MinBytes, req.MaxBytes = 16, 10_000, 1, 50<<20
			var last *topic.Topic
			for i := range topics {
				last = br.topic(fmt.Sprint("bench", i), func(s *topic.Spec) { s.Partitions = 5000 / topics })
				t := kmsg.FetchRequestTopic{TopicID: last.ID}
				for j := range last.Shards {
					p := kmsg.NewFetchRequestTopicPartition()
					p.Partition, p.PartitionMaxBytes = int32(j), 1<<20
					t.Partitions = append(t.Partitions, p)
				}
				req.Topics = append(req.Topics, t)
			}
			r, w := br.dial(), br.dial()
			var frame []byte
			b.ReportAllocs()
			for b.Loop() {
				waited := br.server.stats.fetchesWaited.Load()
				frame = r.f.AppendRequest(frame[:0], req, 1)
				r.conn.Write(frame)
				for br.server.stats.fetchesWaited.Load() == waited {
					time.Sleep(50 * time.Microsecond)
				}
				w.mustProduce(last, "x")
				if _, _, err := r.receiveFrame(); err != nil {
					b.Fatal(err)
				}
				req.Topics[topics-1].Partitions[0].FetchOffset++
			}
		})
	}
}
