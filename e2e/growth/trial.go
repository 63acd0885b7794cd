package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
)

const trialTimeout = 3 * time.Minute

// cost is what a trial took of the broker.
type cost struct {
	wall, processor time.Duration
	peak            int64 // bytes, the preparation included
}

// trial is one run of a case. Its context ends with the trial or with its first failure, and the
// clients are closed then.
type trial struct {
	ctx    context.Context
	fail   context.CancelCauseFunc
	broker *harness.Broker
	n      int
	large  []byte // the body of a large message
	began  time.Time
	cost   cost
}

// measure runs the case with a new broker. A limit of 0 leaves limits.memory at its default.
func (c growthCase) measure(n int, limit int64) (_ cost, err error) {
	args := []string{"--set", fmt.Sprint("limits.memory=", limit), "--set", "group.initial_delay=0s"}
	if c.setting != "" {
		args = append(args, "--set", c.setting)
	}
	t := &trial{n: n, large: make([]byte, largeBytes(limit))}
	if t.broker, err = harness.Launch(harness.Options{Args: args, Env: []string{"GOMEMLIMIT=", harness.FullSegments}}); err != nil {
		return cost{}, err
	}
	defer func() { err = errors.Join(err, t.broker.Close()) }()
	if err := t.run(c.run); err != nil {
		return cost{}, fmt.Errorf("with %d: %w", n, err)
	}
	return t.cost, nil
}

// largeBytes returns 16 MiB less room for a header, or proportionally less for a limit below 512
// MiB.
func largeBytes(limit int64) int64 {
	if limit == 0 || limit > 512<<20 {
		limit = 512 << 20
	}
	return limit/32 - 1<<10
}

func (t *trial) run(work func(*trial)) error {
	ctx, cancel := context.WithTimeout(context.Background(), trialTimeout)
	defer cancel()
	t.ctx, t.fail = context.WithCancelCause(ctx)
	var all sync.WaitGroup
	all.Go(func() {
		t.begin()
		work(t)
		t.cost.wall = time.Since(t.began)
		t.cost.processor += t.usage()
	})
	all.Wait()
	return context.Cause(t.ctx)
}

// begin starts the clocks again, so that a case's preparation is not measured.
func (t *trial) begin() { t.cost.processor, t.began = -t.usage(), time.Now() }

// usage notes the peak memory of the broker's process, and returns its processor time.
func (t *trial) usage() time.Duration {
	u, err := t.broker.Usage()
	t.must(err)
	t.cost.peak = max(t.cost.peak, u.Peak)
	return u.Processor
}

// crash kills the broker and starts it again.
func (t *trial) crash() {
	t.cost.processor += t.usage()
	t.must(t.broker.Kill())
	t.must(t.broker.Start())
}

// must ends the trial and the calling goroutine if there is an error.
func (t *trial) must(errs ...error) {
	if err := errors.Join(errs...); err != nil {
		t.fail(err)
		runtime.Goexit()
	}
}

func (t *trial) expect(what string, got, want any) {
	if got != want {
		t.must(fmt.Errorf("%s: got %v, want %v", what, got, want))
	}
}

// spread calls do for 0 <= i < n on so many workers, and waits for them.
func (t *trial) spread(n, workers int, do func(worker, i int)) {
	var next atomic.Int64
	var all sync.WaitGroup
	for w := range workers {
		all.Go(func() {
			for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
				do(w, i)
			}
		})
	}
	all.Wait()
	t.must(t.ctx.Err())
}

// together calls do for 0 <= i < N at once.
func (t *trial) together(do func(i int)) { t.spread(t.n, t.n, func(_, i int) { do(i) }) }

func receive[T any](t *trial, from <-chan T) (v T) {
	open := false
	select {
	case v, open = <-from:
	case <-t.ctx.Done():
	}
	t.expect("a message came", open, true)
	return v
}

func name(i int) string { return fmt.Sprintf("n%06d", i) }

func listOf[T any](n int, of func(i int) T) []T {
	all := make([]T, n)
	for i := range all {
		all[i] = of(i)
	}
	return all
}
