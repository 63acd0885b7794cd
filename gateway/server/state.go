package server

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/internal/loglimit"
)

const (
	measureEvery = 500 * time.Millisecond
	// stateLeast is the minimum memory limit for state. It includes the broker's own buffers and
	// caches.
	stateLeast = 256 << 20
	// collectionRest is the pause after a forced garbage collection, as a multiple of the collection's
	// duration.
	collectionRest = 20
)

// stateLimit returns how much memory the process may use outside the budget's accounts. The
// argument is the budget's part of limits.memory.
func stateLimit(budget int64, clustered bool) int64 {
	limit := max(budget/4*3, stateLeast)
	if clustered {
		limit += replicationMemory
	}
	return limit
}

// measureState returns the periodic task that reports the live heap to the budget after each
// garbage collection.
func (g *Gateway) measureState() round {
	memory := g.plan.store.Memory
	limit := stateLimit(memory.Stats().Limit, g.node != nil)
	samples := []metrics.Sample{
		{Name: "/gc/cycles/total:gc-cycles"}, {Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"},
	}
	var cycles uint64
	var refusals int64
	var rested time.Time
	var refusalLog loglimit.Limiter
	tuneGC := newGCTuner(g.node != nil, os.Getenv, debug.SetGCPercent)
	measure := func(context.Context) (time.Duration, error) {
		f := memory.Stats()
		// A broker that is refusing requests allocates little. Without a forced collection, it would not
		// notice for minutes that state was freed.
		if began := time.Now(); f.State > limit/8*7 && began.After(rested) {
			runtime.GC()
			rested = time.Now().Add(collectionRest * time.Since(began))
		}
		var live int64
		metrics.Read(samples)
		if samples[0].Value.Uint64() != cycles {
			cycles, live = samples[0].Value.Uint64(), int64(samples[1].Value.Uint64()+samples[2].Value.Uint64())
			tuneGC(live)
		}
		memory.Measure(live, limit)
		if f.StateRefusals > refusals && refusalLog.Due(time.Now(), time.Minute) {
			g.log.Error("new queues, topics, bindings, subscriptions and groups were refused for lack of memory; see limits.memory",
				zap.Int64("refused", f.StateRefusals-refusals), zap.String("state_max", config.FormatSize(limit)))
			refusals = f.StateRefusals
		}
		return measureEvery, nil
	}
	memory.Measure(0, limit) // set the limit before the first client connects
	return measure
}
