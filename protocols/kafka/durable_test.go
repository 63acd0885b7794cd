package kafka

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// Nobody is answered before what he waits for is durable, and everybody is answered.
func TestAnswersWaitForTheDisk(t *testing.T) {
	t.Parallel()
	store, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem()})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	res, err := store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.CreateShard("shard")}})
	if err != nil {
		t.Fatal(err)
	}
	sh := res.Shard(0)
	batch, _, err := record.Parse(batchOf(t, nil, "v"))
	if err != nil {
		t.Fatal(err)
	}
	d := &durability{store: store}
	var asking, answers sync.WaitGroup
	for range 8 {
		asking.Go(func() {
			for i := range 300 {
				res, err := store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.AppendBatch(sh, batch)}, Wait: logstore.Relaxed})
				if err != nil {
					t.Error(err)
					return
				}
				answers.Add(1)
				check := func(err error) {
					if durable := store.DurableSeq(); err != nil || durable < res.Seq {
						t.Errorf("transaction %d is answered (%v) when %d is durable", res.Seq, err, durable)
					}
					answers.Done()
				}
				if i%3 == 0 {
					d.awaitAll(check)
				} else {
					d.await(res.Seq, check)
				}
			}
		})
	}
	asking.Wait()
	answers.Wait()
	seed.Await(t, "nobody waits for the log any more", func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.waiting == 0 && len(d.pending) == 0
	})
}

// slowDisk takes a second for each sync of a file that it creates.
type slowDisk struct{ vfs.FS }

type slowFile struct{ vfs.File }

func (d slowDisk) Create(name string) (vfs.File, error) {
	f, err := d.FS.Create(name)
	return slowFile{f}, err
}

func (f slowFile) Sync() error {
	time.Sleep(time.Second)
	return f.File.Sync()
}

// Requests that come during a sync are all answered by the next one, however many there are.
func TestNoAnswerWaitsForAThirdSync(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		store, err := logstore.Open(logstore.Options{Dir: "log", FS: slowDisk{vfs.NewMem()}})
		must(t, err)
		defer store.Close()
		write := func(wait logstore.Durability) {
			_, err := store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.Put("key", []byte("value"))}, Wait: wait})
			must(t, err)
		}
		write(logstore.Durable) // the first segment is ready
		d := &durability{store: store}
		var answers sync.WaitGroup
		for range 50 {
			write(logstore.Relaxed)
			asked := time.Now()
			answers.Add(1)
			d.awaitAll(func(err error) {
				if waited := time.Since(asked); err != nil || waited > 2*time.Second {
					t.Errorf("an answer took %v: %v", waited, err)
				}
				answers.Done()
			})
			time.Sleep(130 * time.Millisecond)
		}
		answers.Wait()
	})
}

func TestProducersThatReturnAtOnceShareEachSync(t *testing.T) {
	t.Parallel()
	const syncTime, rounds = 100 * time.Millisecond, 20
	for name, c := range map[string]struct{ connections, inFlight int }{
		"five requests in flight": {1, 5},
		"eight producers":         {8, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var syncs atomic.Int64
				b := &broker{t: t, syncs: true, disk: vfs.NewFault(vfs.NewMem(), func(op vfs.Op) error {
					if op.Kind == vfs.OpSync {
						time.Sleep(syncTime)
						syncs.Add(1)
					}
					return nil
				})}
				b.prepare(nil)
				b.server = New(b.opts)
				req := produceRequest(12, b.topic("clicks", nil), 0, -1, batchOf(t, nil, "x"))
				syncs.Store(0)
				var producers sync.WaitGroup
				for i := range c.connections {
					r := b.dial()
					producers.Go(func() {
						type request struct {
							id   int32
							sent time.Time
						}
						var flying []request
						for n := 0; n < rounds*c.inFlight || len(flying) > 0; {
							if n < rounds*c.inFlight && len(flying) < c.inFlight {
								time.Sleep(time.Duration(i+1) * syncTime / 500)
								n, flying = n+1, append(flying, request{r.send(req), time.Now()})
								continue
							}
							r.receive(req, flying[0].id)
							if took := time.Since(flying[0].sent); took < syncTime {
								t.Errorf("a response came after %v, before its fsync", took)
							}
							flying = flying[1:]
						}
					})
				}
				producers.Wait()
				if n := syncs.Load(); n > rounds+3 {
					t.Errorf("%d rounds of requests took %d fsyncs", rounds, n)
				}
			})
		})
	}
}

// When the log fails, those who wait are told.
func TestAnswersTellOfAFailure(t *testing.T) {
	t.Parallel()
	store, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem()})
	if err != nil {
		t.Fatal(err)
	}
	store.Close()
	d := &durability{store: store}
	reported := make(chan error, 2)
	d.await(1<<60, func(err error) { reported <- err })
	d.awaitAll(func(err error) { reported <- err })
	for range 2 {
		if err := <-reported; code(err) == codeNone {
			t.Error("no error")
		}
	}
}
