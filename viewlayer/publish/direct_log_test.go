package publish

import (
	"context"
	"crypto/rand"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/direct"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// thinOrder replicates 50 kB a second.
type thinOrder struct {
	*logtest.Order
	link chan struct{}
}

func (o thinOrder) Propose(ctx context.Context, p []byte) error {
	o.link <- struct{}{}
	time.Sleep(time.Duration(len(p)) * time.Second / 50_000)
	<-o.link
	return o.Order.Propose(ctx, p)
}

func TestWritersThatTheLogThrottlesGoDirect(t *testing.T) {
	t.Parallel()
	const size = 8 << 10
	for name, write := range map[string]func(context.Context, *logstore.Store, *topic.Topic, *direct.Producer) error{
		"gathered": func(ctx context.Context, s *logstore.Store, to *topic.Topic, from *direct.Producer) error {
			g := WriteBatch{Log: s, Direct: true, Producer: from}
			if err := g.Add([]*topic.Topic{to}, &message.Published{Body: make([]byte, size)}, 1); err != nil {
				return err
			}
			return g.Store(ctx, s, Plan{})
		},
		"produced": func(ctx context.Context, s *logstore.Store, to *topic.Topic, from *direct.Producer) error {
			b := record.NewBuilder()
			b.Append(1, nil, make([]byte, size), nil)
			batch, err := b.Build()
			if err != nil {
				return err
			}
			p := &Produced{Topic: to, Shard: to.Shards[0], Batch: batch}
			(&Appender{Store: s, Now: time.Now}).AppendFrom(ctx, from, []*Produced{p})
			return p.Err
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, err := logstore.Open(logstore.Options{
				Dir: "log", FS: vfs.NewMem(), SegmentBytes: 1 << 20, Bucket: buckettest.NewMemory(), Sequencer: thinOrder{logtest.New(), make(chan struct{}, 1)},
			})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			s.StartPacking(logstore.Packing{MinBytes: 256 << 10, Permit: func(context.Context) (string, logstore.Condition, error) {
				return "packs/1/", logstore.KeyAbsent("fence"), nil
			}})
			topics := topic.Open(topic.Options{Store: s, Now: time.Now, NewID: func() topic.ID { return topic.ID([]byte(rand.Text())) }})
			to, err := topics.Create(t.Context(), topic.Spec{Namespace: "/", Name: name, Partitions: 1, AckPolicy: topic.Retain, Config: directConfig})
			if err != nil {
				t.Fatal(err)
			}
			var writers sync.WaitGroup
			for range 4 {
				writers.Go(func() {
					var from direct.Producer
					for range 50 {
						if err := write(t.Context(), s, to, &from); err != nil {
							t.Error(err)
						}
						time.Sleep(100 * time.Millisecond)
					}
				})
			}
			writers.Wait()
			if stats := s.PackStats(); stats.Bytes < 4*50*size*8/10 {
				t.Errorf("%s: %d bytes have gone direct", name, stats.Bytes)
			}
		})
	}
}
