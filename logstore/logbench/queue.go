package logbench

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

const (
	queueWriters = 256
	queueTarget  = 0.5
	// sampleEvery is how often the disk space is looked at.
	sampleEvery = 50 * time.Millisecond
)

// queue simulates a message queue. Writers append, and block when the backlog limit is reached. A
// consumer deletes in order, lagging by half that limit.
type queue struct {
	s       *logstore.Store
	sh      logstore.Shard
	backlog int64
	append  func(w int) error

	appended atomic.Int64 // confirmed
	deleted  atomic.Int64 // written only by the consumer
	mu       sync.Mutex
	capacity sync.Cond // deleted has grown, or failed is set
	failed   error     // the error that stopped the consumer
}

// waiting is how many confirmed records are not deleted.
func (q *queue) waiting() int64 { return q.appended.Load() - q.deleted.Load() }

// produce appends one record when there is room for it.
func (q *queue) produce(w int) error {
	if q.waiting() >= q.backlog {
		q.mu.Lock()
		for q.waiting() >= q.backlog && q.failed == nil {
			q.capacity.Wait()
		}
		err := q.failed
		q.mu.Unlock()
		if err != nil {
			return err
		}
	}
	err := q.append(w)
	if err == nil {
		q.appended.Add(1)
	}
	return err
}

// consume deletes records as new ones arrive, until stop is closed.
func (q *queue) consume(stop <-chan struct{}) {
	grown := make(chan struct{}, 1)
	defer q.s.NotifyGrowth(q.sh, grown)()
	for {
		err := q.deleteSome()
		q.mu.Lock()
		q.failed = err
		q.capacity.Broadcast()
		q.mu.Unlock()
		if err != nil {
			return
		}
		select {
		case <-stop:
			return
		case <-grown:
		}
	}
}

func (q *queue) deleteSome() error {
	_, next, err := q.s.Bounds(q.sh)
	if err != nil {
		return err
	}
	from, to := q.deleted.Load(), next-q.backlog/2
	if to <= from {
		return nil
	}
	_, err = q.s.Commit(context.Background(), logstore.Txn{
		Do:   []logstore.Op{logstore.Delete(q.sh, logstore.Range{From: from, To: to})},
		Wait: logstore.Relaxed,
	})
	q.deleted.Store(to)
	return err
}

func (q *queue) run(ctx context.Context, round time.Duration) (r rate, err error) {
	stop := make(chan struct{})
	var consumer sync.WaitGroup
	consumer.Go(func() { q.consume(stop) })
	r, err = load{queueWriters, round}.run(ctx, q.produce)
	close(stop)
	consumer.Wait()
	return r, errors.Join(err, q.failed)
}

// peakUsage is the peak disk usage, and the live bytes at that time.
type peakUsage struct {
	bytes int64
	live  int64 // size of the backlog
}

// watch samples disk usage until stop is closed. warm is the number of appended records after which
// sampling starts.
func (q *queue) watch(dir string, warm, recordBytes int64, stop <-chan struct{}) (h peakUsage, err error) {
	tick := time.NewTicker(sampleEvery)
	defer tick.Stop()
	for over := false; !over; {
		select {
		case <-stop:
			over = true
		case <-tick.C:
		}
		if q.appended.Load() < warm {
			continue
		}
		used, err := allocated(dir)
		if err != nil {
			return h, err
		}
		if used > h.bytes {
			h = peakUsage{used, q.waiting() * recordBytes}
		}
	}
	return h, nil
}

func measureQueue(ctx context.Context, c *Config) (rows []Row, err error) {
	batches, err := payloads(queueWriters, 1, 1<<10)
	if err != nil {
		return nil, err
	}
	plainStore, err := c.open(filepath.Join(c.Dir, "plain"))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, plainStore.Close()) }()
	plainShard, err := newShard(plainStore)
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(c.Dir, "queue")
	s, err := c.open(dir)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	q := &queue{s: s, backlog: c.Scale.Backlog}
	q.capacity.L = &q.mu
	if q.sh, err = newShard(s); err != nil {
		return nil, err
	}
	q.append = appender(s, q.sh, batches)

	var (
		size    = int64(batches[0].Len())
		total   = c.Scale.QueueBytes / size // records to append after the warm-up
		warm    = total / 4
		stop    = make(chan struct{})
		sampler sync.WaitGroup
		most    peakUsage
		diskErr error
	)
	sampler.Go(func() { most, diskErr = q.watch(dir, warm, size, stop) })
	appendOnly := appender(plainStore, plainShard, batches)
	live, plain, err := c.alternate(ctx, RecordsPerSecond,
		side{"queue", func(ctx context.Context) (rate, error) { return q.run(ctx, c.Round) }},
		side{"appends only", func(ctx context.Context) (rate, error) { return load{queueWriters, c.Round}.run(ctx, appendOnly) }})
	for reported := int64(0); err == nil && q.appended.Load() < warm+total; {
		if n := q.appended.Load(); n-reported >= total/10 {
			c.Logf("  %s of %s records went through the queue", thousands(float64(n)), thousands(float64(warm+total)))
			reported = n
		}
		_, err = q.run(ctx, c.Round)
	}
	close(stop)
	sampler.Wait()
	if err = errors.Join(err, diskErr); err != nil {
		return nil, err
	}
	st := s.Stats()
	c.Logf("  %s records, %d segments removed, %d copied (%v), %d checkpoints", thousands(float64(q.appended.Load())), st.RemovedSegments,
		st.RewrittenSegments, Measurement{float64(st.CopiedBytes), Bytes}, st.Checkpoints)
	return []Row{
		compare("queue-rate", RecordsPerSecond, live, plain, "appends only", queueTarget),
		limit("queue-disk", Bytes, float64(most.bytes), float64(2*c.Scale.SegmentBytes+2*most.live), "2 segments + 2x live"),
	}, nil
}
