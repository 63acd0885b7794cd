package server

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"
)

// aloneAtMost limits how long a cluster node keeps `systemctl start` waiting. Otherwise an operator
// who starts the nodes one after another would wait forever, because the first node is never ready
// on its own. The limit exceeds settleLimit.
const aloneAtMost = 90 * time.Second

// tellSystemd sends a state to the service manager, if one listens.
func (o Options) tellSystemd(state string) {
	if o.NotifySocket == "" {
		return
	}
	if err := notifySystemd(o.NotifySocket, state); err != nil {
		o.Log.Warn("cannot notify systemd of the broker's state", zap.Error(err))
	}
}

// limitSystemdsWait reports the unit as started after aloneAtMost, unless stop is called first.
func (o Options) limitSystemdsWait() (stop func() bool) {
	o.tellSystemd("STATUS=Not ready yet: opening the log, or waiting for the other nodes")
	return time.AfterFunc(aloneAtMost, func() { o.tellSystemd("READY=1") }).Stop
}

// tellWhenReady waits until /readyz would return 200, and then notifies systemd.
func (g *Gateway) tellWhenReady(ctx context.Context) {
	// A replaced or retired broker waits for an operator, whose `systemctl start` must return.
	for err := g.ready(); err != nil && !errors.Is(err, errReplaced) && !errors.Is(err, errRetired); err = g.ready() {
		select {
		case <-ctx.Done():
			return
		case <-time.After(100 * time.Millisecond):
		}
	}
	g.opts.tellSystemd("READY=1\nSTATUS=") // Clear the status, because nothing would keep it up to date.
	if g.isImage() {
		g.log.Info(startupComplete)
	}
}
