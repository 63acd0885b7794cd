package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/logstore/logbench"
)

const (
	transactionsTarget = 3 // times Kafka's commits a second
	// ringDepth is how many transactions' records wait in a worker's topic.
	ringDepth = 20
)

// transactionLoad is one line of the table.
type transactionLoad struct{ workers, records, size int }

// compareTransactions measures read-process-write transactions beside a Kafka that syncs.
func compareTransactions(ctx context.Context, serve, more []string) (err error) {
	fs := flag.NewFlagSet("kafka-transactions", flag.ContinueOnError)
	seconds, rounds := fs.Float64("seconds", 5, "length of a round"), fs.Int("rounds", 5, "rounds of each load")
	warmup, size := fs.Int("warmup", 3, "rounds before them, of the first load"), fs.Int("size", 1024, "bytes of a record")
	if err := fs.Parse(more); err != nil {
		return err
	}
	if *seconds <= 0 || *rounds < 1 || *size < 8 {
		return errors.New("-seconds and -rounds must be above 0, and -size at least 8")
	}
	ours, err := polylog(1, append([]string{"--set", "group.initial_delay=0s"}, serve...))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, ours.close()) }()
	theirs, err := one(harness.LaunchKafka, deletesAtOnce, synced)()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, theirs.close()) }()
	t := logbench.Table{Columns: []logbench.Column{{Name: "workers"}, {Name: "records"}, {Name: "ratio"}, {Name: "commits"}}}
	// The first load has the most commits, which warms Kafka up soonest.
	for _, l := range []transactionLoad{{8, 1, *size}, {1, 1, *size}, {8, 100, *size}, {1, 100, *size}} {
		var rates [2][]float64
		for round := -*warmup; round < *rounds; round++ {
			for i, b := range []*contestant{ours, theirs} {
				rate, err := l.measure(ctx, b.kafka[0], time.Duration(*seconds*float64(time.Second)))
				if err != nil {
					return fmt.Errorf("%s, %+v: %w", b.name, l, err)
				}
				fmt.Fprintf(os.Stderr, "%+v, %s: %.0f/s\n", l, b.name, rate)
				if round >= 0 {
					rates[i] = append(rates[i], rate)
				}
			}
		}
		*warmup = 0
		t.Rows = append(t.Rows, l.row(logbench.Median(rates[0]), logbench.Median(rates[1])))
	}
	return t.WriteMarkdown(os.Stdout)
}

func (l transactionLoad) row(ours, theirs float64) []string {
	ratio := fmt.Sprintf("%.2f", ours/theirs)
	if ours/theirs < transactionsTarget {
		ratio = "**" + ratio + "**"
	}
	perSecond := func(rate float64) logbench.Measurement {
		return logbench.Measurement{Value: rate, Unit: logbench.MessagesPerSecond}
	}
	return []string{fmt.Sprint(l.workers), fmt.Sprint(l.records), ratio, fmt.Sprintf("%v vs %v", perSecond(ours), perSecond(theirs))}
}

// measure returns the commits a second of one round. The clock starts when all workers are ready.
func (l transactionLoad) measure(ctx context.Context, address string, length time.Duration) (rate float64, err error) {
	ctx, cancel := context.WithTimeout(ctx, length+time.Minute)
	defer cancel()
	rings := make([]ring, l.workers)
	each := func(do func(*ring) error) error {
		errs := make([]error, len(rings))
		var wg sync.WaitGroup
		for i := range rings {
			wg.Go(func() { errs[i] = do(&rings[i]) })
		}
		wg.Wait()
		return errors.Join(errs...)
	}
	defer func() { err = errors.Join(err, each(func(r *ring) error { return r.close(ctx) })) }()
	if err := each(func(r *ring) error { return r.open(ctx, address, l) }); err != nil {
		return 0, err
	}
	unix.Sync() // One broker must not pay for the writes of another.
	var commits atomic.Int64
	began := time.Now()
	err = each(func(r *ring) (err error) {
		for ; err == nil && time.Since(began) < length; commits.Add(1) {
			err = r.transact(ctx)
		}
		return err
	})
	return float64(commits.Load()) / time.Since(began).Seconds(), err
}

// ring is a worker with a topic and a group of its own. It writes to the topic that it reads, so
// its input never runs out, and it checks by their numbers that all committed records come back
// once.
type ring struct {
	transactionLoad
	name          string
	session       *kgo.GroupTransactSession
	read, written uint64
}

func (r *ring) open(ctx context.Context, address string, l transactionLoad) (err error) {
	r.transactionLoad, r.name = l, "bench-"+rand.Text()
	c, err := kgo.NewClient(kgo.SeedBrokers(address))
	if err != nil {
		return err
	}
	defer c.Close()
	if _, err := kadm.NewClient(c).CreateTopic(ctx, 1, 1, nil, r.name); err != nil {
		return err
	}
	r.session, err = kgo.NewGroupTransactSession(kgo.SeedBrokers(address), kgo.TransactionalID(r.name), kgo.ConsumerGroup(r.name),
		kgo.ConsumeTopics(r.name), kgo.DefaultProduceTopic(r.name), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MetadataMinAge(50*time.Millisecond))
	if err == nil {
		err = r.write(ctx, ringDepth*r.records)
	}
	if err == nil {
		err = r.transact(ctx) // joins the group
	}
	return err
}

func (r *ring) transact(ctx context.Context) error {
	for end := r.read + uint64(r.records); r.read < end; {
		fetches := r.session.PollRecords(ctx, int(end-r.read))
		if err := fetches.Err(); err != nil {
			return err
		}
		for _, rec := range fetches.Records() {
			if got := binary.BigEndian.Uint64(rec.Value); got != r.read {
				return fmt.Errorf("record %d came in the place of %d", got, r.read)
			}
			r.read++
		}
	}
	return r.write(ctx, r.records)
}

// write commits so many records, and the offset of those that were read.
func (r *ring) write(ctx context.Context, count int) error {
	records := make([]*kgo.Record, count)
	for i := range records {
		records[i] = &kgo.Record{Value: make([]byte, r.size)}
		binary.BigEndian.PutUint64(records[i].Value, r.written)
		r.written++
	}
	if err := errors.Join(r.session.Begin(), r.session.ProduceSync(ctx, records...).FirstErr()); err != nil {
		return err
	}
	committed, err := r.session.End(ctx, kgo.TryCommit)
	if err == nil && !committed {
		err = errors.New("a transaction was aborted")
	}
	return err
}

func (r *ring) close(ctx context.Context) error {
	if r.session == nil {
		return nil
	}
	defer r.session.Close()
	_, err := kadm.NewClient(r.session.Client()).DeleteTopic(ctx, r.name)
	return err
}
