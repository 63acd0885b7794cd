package server

import (
	"slices"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"
)

func TestALineThatKeepsRepeatingIsLoggedEveryTenSeconds(t *testing.T) {
	t.Parallel()
	core, logs := observer.New(zapcore.DebugLevel)
	now := time.Unix(1000, 0)
	p := &throttle{log: zap.New(core), now: func() time.Time { return now }}
	for range 250 {
		p.print("the order is away")
		p.print("the disk is full")
		now = now.Add(100 * time.Millisecond)
	}
	now = now.Add(time.Minute)
	p.print("the order is away")
	p.print("the order is away")
	var got []int64
	for _, line := range logs.FilterMessage("the order is away").All() {
		repeated, _ := line.ContextMap()["repeated"].(int64)
		got = append(got, repeated)
	}
	if want := []int64{0, 0, 0, 99, 99, 47, 0}; !slices.Equal(got, want) {
		t.Errorf("the lines count %v repeats, want %v", got, want)
	}
}
