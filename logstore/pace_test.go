package logstore

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// fastSync is how long a group takes in these tests, from its hand-over to its answer.
const fastSync = 150 * time.Microsecond

// paceResult is what a pacer has made of a load.
type paceResult struct {
	syncs, records, held int
}

// paceWindow plays clients that have so many records unconfirmed, and send more when they get
// their confirms.
func paceWindow(p *pacer, now *time.Time, window int, length time.Duration) (r paceResult) {
	for end := now.Add(length); now.Before(end); *now = now.Add(fastSync) {
		if p.holds(window) && now.Before(p.due()) {
			*now = p.due()
			r.held++
		}
		p.note(*now, window)
		r.syncs, r.records = r.syncs+1, r.records+window
	}
	return r
}

// paceRate plays clients that send at random times, whatever becomes of their records. It also
// returns the longest time for which a record has waited for its hand-over.
func paceRate(p *pacer, now *time.Time, random *rand.Rand, rate float64, length time.Duration) (r paceResult, longest time.Duration) {
	gap := func() time.Duration { return time.Duration(random.ExpFloat64() / rate * float64(time.Second)) }
	next := now.Add(gap())
	for end := now.Add(length); now.Before(end); *now = now.Add(fastSync) {
		first, records := next, 0
		if now.Before(first) {
			*now = first
		}
		arrive := func() {
			for ; !next.After(*now); next = next.Add(gap()) {
				records++
			}
		}
		if arrive(); p.holds(records) && now.Before(p.due()) {
			*now = p.due()
			r.held++
			arrive()
		}
		p.note(*now, records)
		r.syncs, r.records, longest = r.syncs+1, r.records+records, max(longest, now.Sub(first))
	}
	return r, longest
}

func TestAModerateRateSharesItsSyncs(t *testing.T) {
	t.Parallel()
	random := seed.Rand(t)
	for _, rate := range []float64{6500, 15000} {
		now := time.Unix(1, 0)
		r, longest := paceRate(new(pacer), &now, random, rate, 60*time.Second)
		if perSecond := r.syncs / 60; perSecond > 2000 || longest > paceInterval {
			t.Errorf("%v records a second take %d syncs, and one has waited for %v", rate, perSecond, longest)
		}
	}
}

func TestALonePublisherAndALowRateNeverWait(t *testing.T) {
	t.Parallel()
	now := time.Unix(1, 0)
	if r := paceWindow(new(pacer), &now, 1, 10*time.Second); r.held > 0 {
		t.Errorf("%d groups of a lone publisher have waited", r.held)
	}
	if r, _ := paceRate(new(pacer), &now, seed.Rand(t), 300, 10*time.Second); r.held > 0 {
		t.Errorf("%d groups have waited at a low rate", r.held)
	}
}

func TestClientsThatWaitForConfirmsKeepTheirRate(t *testing.T) {
	t.Parallel()
	const length = 10 * time.Second
	random := seed.Rand(t)
	for _, window := range []int{1, 2, 3, 4, 6, 10, 20, paceRecords - 1, paceRecords, 1000} {
		p, now := new(pacer), time.Unix(1, 0)
		paceRate(p, &now, random, 6500, time.Second) // they find the log paced
		r := paceWindow(p, &now, window, length)
		if unpaced := window * int(length/fastSync); r.records < unpaced*92/100 {
			t.Errorf("a window of %d gets %d records instead of %d", window, r.records, unpaced)
		}
		r = paceWindow(p, &now, window, length)
		if unpaced := window * int(length/fastSync); r.records < unpaced*99/100 {
			t.Errorf("a window of %d goes on to get %d records instead of %d", window, r.records, unpaced)
		}
	}
}

// A queue makes one claim for each sync, so its claims get fewer under pacing while the clients'
// rate holds.
func TestAStoreWithClaimsIsPaced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var slow atomic.Bool
		s := openMem(t, vfs.NewFault(vfs.NewMem(), func(op vfs.Op) error {
			if slow.Load() && op.Kind == vfs.OpSync {
				<-time.After(2 * fastSync)
			}
			return nil
		}), func(o *Options) { o.SegmentBytes, o.CheckpointBytes = 4<<20, 64<<20 })
		defer mustClose(t, s)
		messages, claims := newShard(t, s, "messages"), newShard(t, s, "claims")
		commit := func(txn Txn) {
			if _, err := s.Commit(t.Context(), txn); err != nil {
				t.Error(err)
			}
		}
		slow.Store(true)
		defer slow.Store(false)
		var clients sync.WaitGroup
		var claimed atomic.Int64
		const published = 2000
		for range published {
			<-time.After(210 * time.Microsecond)
			clients.Go(func() {
				commit(Txn{Do: []Op{AppendBatch(messages, batchOf(1, "m"))}})
				if syncs := s.stats.syncs.Load(); claimed.Swap(syncs) != syncs {
					commit(Txn{Do: []Op{AppendBatch(claims, batchOf(1, "c"))}, Wait: Relaxed, FreesSpace: true})
				}
			})
		}
		clients.Wait()
		if syncs := s.Stats().Syncs; syncs > published/3 {
			t.Errorf("%d messages have taken %d syncs", published, syncs)
		}
	})
}
