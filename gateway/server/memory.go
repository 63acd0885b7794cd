package server

import (
	"context"
	"os"
	"runtime/debug"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/internal/loglimit"
	"github.com/polylog-broker/polylog/logstore/budget"
)

// memoryUnknown is the memory budget on a system that does not report its memory size.
const memoryUnknown = 1 << 30

// replicationMemory is the memory that NATS's caches and the chunks in flight use under full load.
const replicationMemory = 256 << 20

// openBudget creates the memory budget, and sets the garbage collector's memory limit to match.
func (g *Gateway) openBudget() {
	limit := g.plan.memory
	if limit == 0 {
		limit = defaultMemory(memlimit.FromSystem, memlimit.FromCgroup)
	}
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(limit)
	}
	g.plan.store.Memory = budget.New(clientMemory(limit, g.opts.Config.Clustered()))
	g.log.Info("memory limit set", zap.String("limit", config.FormatSize(limit)))
}

// clientMemory returns the part of the memory limit that is budgeted for clients.
func clientMemory(limit int64, clustered bool) int64 {
	if clustered {
		return max(limit-replicationMemory, limit/2)
	}
	return limit
}

// defaultMemory returns two thirds of the lowest memory size that any source reports, in whole MiB.
// The rest is for peaks, socket buffers and the page cache.
func defaultMemory(sources ...memlimit.Provider) int64 {
	least := uint64(0)
	for _, source := range sources {
		if n, err := source(); err == nil && n > 0 && (least == 0 || n < least) {
			least = n
		}
	}
	if least == 0 {
		return memoryUnknown
	}
	return max(int64(least>>20)*2/3<<20, config.MemoryMin)
}

// watchMemory returns the round that evicts stalled clients and logs back-pressure.
func (g *Gateway) watchMemory() round {
	memory, step := g.plan.store.Memory, min(g.plan.stall/10, time.Second)
	var waits int64
	var warnings loglimit.Limiter
	return func(context.Context) (time.Duration, error) {
		memory.Sweep(step, g.plan.stall)
		if n := memory.Stats().Waits; n > waits && warnings.Due(g.now(), time.Minute) {
			g.log.Warn("clients had to wait for memory; see limits.memory", zap.Int64("waits", n-waits))
			waits = n
		}
		return step, nil
	}
}
