package logstore

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// busyOrder is a sequencer that lets every proposal wait.
type busyOrder struct {
	WithoutPeers
	waiting atomic.Int64
}

func (*busyOrder) Attach(*Store) error { return nil }
func (*busyOrder) Available() error    { return nil }

func (o *busyOrder) Propose(ctx context.Context, _ []byte) error {
	o.waiting.Add(1)
	<-ctx.Done()
	return ctx.Err()
}

func (*busyOrder) Follow(ctx context.Context, _ uint64, _ func(uint64, []byte) error) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestOnlyOneLargeProposalIsCopiedForABusyOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var order busyOrder
		s := openMem(t, vfs.NewMem(), func(o *Options) { o.Sequencer = &order })
		defer mustClose(t, s)
		ctx, cancel := context.WithCancel(t.Context())
		var commits sync.WaitGroup
		for _, size := range []int{largeProposal, largeProposal, largeProposal, 1, 1} {
			commits.Go(func() {
				_, err := s.Commit(ctx, Txn{Do: []Op{AppendBatch(1, batchOf(1, strings.Repeat("x", size)))}})
				if !errors.Is(err, context.Canceled) {
					t.Errorf("a commit of %d bytes ended with %v", size, err)
				}
			})
		}
		synctest.Wait()
		if n := order.waiting.Load(); n != 3 {
			t.Errorf("%d proposals have reached the order, want a large one and both small ones", n)
		}
		cancel()
		commits.Wait()
	})
}
