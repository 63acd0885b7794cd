package logbench

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

// Config says how to measure.
type Config struct {
	// Dir is an existing directory on the disk to be measured. What is written there is removed again.
	Dir string
	// Only selects measurements by name or prefix: "append" selects append-1, append-256 and so on.
	// Empty selects all.
	Only []string
	// Round is how long each side of a comparison runs at a time, Rounds how often it does.
	Round  time.Duration
	Rounds int
	Scale  Scale
	// Child is a command that passes its extra arguments to Hold. It is used for measurements that
	// kill a process or measure its memory.
	Child []string
	// Logf receives progress messages. It may be nil.
	Logf func(format string, args ...any)
}

// Scale sets the workload sizes. A zero field selects the default, which the targets assume.
type Scale struct {
	SegmentBytes int64 // file size of the log and the baseline; default 128 MiB
	Shards       int   // shard count in "shards"; default a million
	ReadBytes    int64 // shard size in "read"; default 1 GiB
	TailBytes    int64 // size of the tail that a caught-up consumer reads; default 64 MiB
	Messages     int   // backlog in "waiting"; default 20 million
	Backlog      int64 // backlog in "queue", in records; default 10,000
	QueueBytes   int64 // total traffic in "queue"; default ten segments
	Commits      int   // commits measured in "allocs"; default 200,000
}

func (c Config) withDefaults() (Config, error) {
	if c.Dir == "" {
		return c, errors.New("no benchmark directory was given")
	}
	if c.Logf == nil {
		c.Logf = func(string, ...any) {}
	}
	if c.Round == 0 {
		c.Round = 2 * time.Second
	}
	if c.Rounds == 0 {
		c.Rounds = 5
	}
	if c.Round < 0 || c.Rounds < 0 {
		return c, fmt.Errorf("cannot run %d rounds of %v: neither value may be negative", c.Rounds, c.Round)
	}
	s := &c.Scale
	orDefault(&s.SegmentBytes, 128<<20)
	orDefault(&s.Shards, 1_000_000)
	orDefault(&s.ReadBytes, 1<<30)
	orDefault(&s.TailBytes, 64<<20)
	orDefault(&s.Messages, 20_000_000)
	orDefault(&s.Backlog, 10_000)
	orDefault(&s.QueueBytes, 10*s.SegmentBytes)
	orDefault(&s.Commits, 200_000)
	return c, nil
}

func orDefault[T int | int64](n *T, value T) {
	if *n == 0 {
		*n = value
	}
}

func (c *Config) open(dir string) (*logstore.Store, error) {
	return logstore.Open(logstore.Options{
		Dir:          dir,
		SegmentBytes: c.Scale.SegmentBytes,
		Logger:       slog.Default(),
	})
}
