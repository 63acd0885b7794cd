package logstore

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// countingHole is a replicated log that counts its proposals, and delivers none.
type countingHole struct {
	blackHole
	proposals atomic.Int32
}

func (h *countingHole) Propose(context.Context, []byte) error {
	h.proposals.Add(1)
	return nil
}

func TestSmallTransactionsPassAFloodOfWideOnes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const flood, inWindow = 20, 8
		log := new(countingHole)
		s := openMem(t, vfs.NewMem(), func(o *Options) { o.Sequencer, o.SegmentBytes = log, 16<<20 })
		defer mustClose(t, s)
		ctx, cancel := context.WithCancel(t.Context())
		var commits sync.WaitGroup
		var neverOrdered atomic.Int32
		commit := func(appends int, txn Txn) {
			for i, b := 0, batchOf(1, "a"); i < appends; i++ {
				txn.Do = append(txn.Do, AppendBatch(Shard(i+1), b))
			}
			commits.Go(func() {
				if _, err := s.Commit(ctx, txn); !errors.As(err, new(*UnknownOutcomeError)) {
					neverOrdered.Add(1)
				}
			})
		}
		for range flood {
			commit(wideWindow/inWindow, Txn{})
		}
		synctest.Wait()
		commit(wideAppends-1, Txn{})
		commit(wideAppends, Txn{FreesSpace: true})
		commit(wideAppends, Txn{Patient: true})
		synctest.Wait()
		if got := log.proposals.Load(); got != inWindow+3 {
			t.Errorf("%d transactions are on their way, want %d of the flood and the 3 others", got, inWindow)
		}
		cancel()
		commits.Wait()
		if got := neverOrdered.Load(); got != flood-inWindow || !s.wide.TryAcquire(wideWindow) {
			t.Errorf("%d committers know that nothing has happened, want %d and a free window", got, flood-inWindow)
		}
	})
}

func TestACommitWaitsThroughAnOutageWithoutHoldingTheWideWindow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := openMem(t, vfs.NewMem(), func(o *Options) { o.Sequencer = new(countingHole) })
		defer mustClose(t, s)
		cause, giveUp := errors.New("no quorum"), make(chan struct{})
		told, ended := make(chan error, 2), make(chan error, 1)
		txn := Txn{OnOutage: func(err error) <-chan struct{} {
			told <- err
			return giveUp
		}}
		for i := range wideAppends {
			txn.Do = append(txn.Do, AppendBatch(Shard(i+1), batchOf(1, "a")))
		}
		go func() {
			_, err := s.Commit(t.Context(), txn)
			ended <- err
		}()
		for range 3 {
			synctest.Wait()
			s.Interrupt(cause)
		}
		synctest.Wait()
		if free := s.wide.TryAcquire(wideWindow); len(told) != 1 || len(ended) != 0 || !free {
			t.Fatalf("told %d times, ended %d times, window free: %v", len(told), len(ended), free)
		}
		close(giveUp)
		if err := <-ended; !errors.As(err, new(*UnknownOutcomeError)) || !errors.Is(err, cause) {
			t.Errorf("after giving up: %v", err)
		}
	})
}
