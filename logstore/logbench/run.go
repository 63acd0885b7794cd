package logbench

import (
	"context"
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// measurement is a benchmark that produces result rows. It has exclusive use of c.Dir.
type measurement struct {
	name string
	what string
	run  func(ctx context.Context, c *Config) ([]Row, error)
}

// measurements returns all benchmarks in execution order.
func measurements() []measurement {
	list := []measurement{}
	for _, a := range appends {
		list = append(list, measurement{a.name, a.what(), a.run})
	}
	return append(list,
		measurement{"shards", "appends to a million shards against one shard", measureShards},
		measurement{"read", "reading a shard from memory and from the disk", readOf("read", 1)},
		measurement{"readbatch", "the same with 64 records a batch", readOf("readbatch", 64)},
		measurement{"waiting", "memory use of a backlog, and recovery time after kill -9", measureWaiting},
		measurement{"queue", "appending and deleting in order, and the resulting disk usage", measureQueue},
		measurement{"allocs", "allocations per append", measureAllocs},
	)
}

// Names returns the measurements' names and descriptions.
func Names() (names, whats []string) {
	for _, m := range measurements() {
		names, whats = append(names, m.name), append(whats, m.what)
	}
	return names, whats
}

// choose returns the measurements selected by Config.Only, in execution order.
func choose(only []string) ([]measurement, error) {
	all := measurements()
	if len(only) == 0 {
		return all, nil
	}
	wanted := make([]bool, len(all))
	for _, name := range only {
		found := false
		for i, m := range all {
			if m.name == name || strings.HasPrefix(m.name, name+"-") {
				wanted[i], found = true, true
			}
		}
		if !found {
			names, _ := Names()
			return nil, fmt.Errorf("no measurement is named %q; there are %s", name, strings.Join(names, ", "))
		}
	}
	var chosen []measurement
	for i, m := range all {
		if wanted[i] {
			chosen = append(chosen, m)
		}
	}
	return chosen, nil
}

// Check returns an error if a name matches no measurement.
func Check(only []string) error {
	_, err := choose(only)
	return err
}

// Run runs the selected measurements. After an error, it also returns the rows completed so far.
func Run(ctx context.Context, c Config) ([]Row, error) {
	c, err := c.withDefaults()
	if err != nil {
		return nil, err
	}
	chosen, err := choose(c.Only)
	if err != nil {
		return nil, err
	}
	if isTmpfs(c.Dir) {
		c.Logf("%s is in memory (tmpfs): the results do not reflect disk performance", c.Dir)
	}
	var rows []Row
	for _, m := range chosen {
		began := time.Now()
		c.Logf("%s: %s", m.name, m.what)
		some, err := c.in(ctx, m)
		rows = append(rows, some...)
		if err != nil {
			return rows, fmt.Errorf("measuring %s: %w", m.name, err)
		}
		for _, r := range some {
			c.Logf("  %s", strings.Join(r.cells(), "  "))
		}
		c.Logf("  took %.0f s", time.Since(began).Seconds())
	}
	return rows, nil
}

// in runs a measurement in a temporary directory. It then removes the directory, and syncs so that
// the disk space is freed.
func (c Config) in(ctx context.Context, m measurement) (rows []Row, err error) {
	if c.Dir, err = os.MkdirTemp(c.Dir, m.name+"-"); err != nil {
		return nil, err
	}
	defer func() {
		if e := os.RemoveAll(c.Dir); err == nil {
			err = e
		}
		unix.Sync()
		debug.FreeOSMemory()
	}()
	return m.run(ctx, &c)
}
