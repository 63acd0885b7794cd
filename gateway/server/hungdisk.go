package server

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"
)

// hungDisk returns an error while a single node's disk hangs. A cluster node raises a fault
// instead.
func (g *Gateway) hungDisk() error {
	if !g.disk.Hangs() {
		return nil
	}
	return fmt.Errorf("the disk has not answered for %v", g.disk.Waited().Round(time.Second))
}

// watchDisk returns the periodic task that logs when a single node's disk hangs or recovers.
func (g *Gateway) watchDisk() round {
	hung := false
	return func(context.Context) (time.Duration, error) {
		err := g.hungDisk()
		if err != nil && !hung {
			g.log.Error("writes are stalled until the disk answers", zap.Error(err))
		} else if err == nil && hung {
			g.log.Info("the disk answers again")
		}
		hung = err != nil
		return time.Second, nil
	}
}
