package logbench

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/internal/cputime"
)

// load is a closed-loop workload: each writer starts its next call when the previous one returns.
type load struct {
	writers int
	// time is the measurement period, after a 10% warm-up. It is extended until there are at least
	// as many calls as writers.
	time time.Duration
}

// rate is how fast something was done.
type rate struct {
	perSecond float64
	// cpu is the process's CPU seconds per operation, or 0 if not measured. Unlike throughput, it
	// is comparable across disks.
	cpu float64
}

func (r rate) in(unit Unit) string {
	s := Measurement{r.perSecond, unit}.String()
	if unit == RecordsPerSecond && r.cpu > 0 {
		s += fmt.Sprintf(" (%.1f µs of processor time each)", r.cpu*1e6)
	}
	return s
}

// slot counts one writer's completed calls. The padding prevents false sharing.
type slot struct {
	n atomic.Int64
	_ [120]byte
}

// run calls f(w) in a loop for each writer w, and returns the rate of completed calls. It stops at
// the first error.
func (l load) run(ctx context.Context, f func(w int) error) (r rate, err error) {
	var (
		stop   atomic.Bool
		once   sync.Once
		failed = make(chan struct{})
		all    sync.WaitGroup
		slots  = make([]slot, l.writers)
	)
	for w := range l.writers {
		all.Go(func() {
			for !stop.Load() {
				if e := f(w); e != nil {
					once.Do(func() {
						err = e
						close(failed)
					})
					return
				}
				slots[w].n.Add(1)
			}
		})
	}
	pause := func(d time.Duration) (whole bool) {
		select {
		case <-time.After(d):
			return true
		case <-failed:
		case <-ctx.Done():
		}
		return false
	}
	sum := func() (n int64) {
		for w := range slots {
			n += slots[w].n.Load()
		}
		return n
	}
	pause(l.time / 10)
	before, began, spent := sum(), time.Now(), cputime.Used()
	for pause(l.time) && sum()-before < int64(l.writers) {
	}
	calls, took := float64(sum()-before), time.Since(began)
	spent = cputime.Used() - spent
	stop.Store(true)
	all.Wait()
	if err == nil {
		err = ctx.Err()
	}
	if calls == 0 {
		return r, err // stopped before any call was measured
	}
	return rate{calls / took.Seconds(), spent.Seconds() / calls}, err
}
