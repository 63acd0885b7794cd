package update

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

var errRefused = errors.New("refused")

// counted is an order that counts the round trips of its store.
type counted struct {
	*logtest.Order
	trips atomic.Int64
}

func (c *counted) Propose(ctx context.Context, p []byte) error {
	c.trips.Add(1)
	return c.Order.Propose(ctx, p)
}

func TestOnlyTheFreshnessDecidesWhenANodeCatchesUp(t *testing.T) {
	t.Parallel()
	toRefuse := CatchUpToRefuse(func(err error) bool { return errors.Is(err, errRefused) })
	for name, c := range map[string]struct {
		freshness Freshness
		answers   []error // of the tries; Run returns the last one
		trips     int64
	}{
		"first":                {CatchUpFirst, []error{logstore.ErrConflict, errRefused}, 1},
		"never":                {CallerCaughtUp, []error{logstore.ErrConflict, errRefused}, 0},
		"no refusal":           {toRefuse, []error{logstore.ErrConflict, nil}, 0},
		"a refusal that ends":  {toRefuse, []error{errRefused, logstore.ErrConflict, nil}, 1},
		"a refusal that stays": {toRefuse, []error{errRefused, errRefused}, 1},
	} {
		order := &counted{Order: logtest.New()}
		s, err := logstore.Open(logstore.Options{FS: vfs.NewMem(), Dir: "log", Sequencer: order})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		before, tries := order.trips.Load(), 0
		err = Run(t.Context(), s, c.freshness, func() error {
			tries++
			return c.answers[tries-1]
		})
		if trips := order.trips.Load() - before; tries != len(c.answers) || !errors.Is(err, c.answers[tries-1]) || trips != c.trips {
			t.Errorf("%s: %v after %d tries and %d round trips", name, err, tries, trips)
		}
	}
}

func TestConflictsEndWithTheContext(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	err := Run(ctx, nil, CallerCaughtUp, func() error {
		cancel()
		return logstore.ErrConflict
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("the error is %v", err)
	}
}
