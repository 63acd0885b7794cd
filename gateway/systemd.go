package gateway

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"
)

// aloneAtMost is how long a node of a cluster keeps `systemctl start` waiting. An operator who
// starts the nodes one after the other would otherwise wait for ever, because the first is never
// ready alone. It exceeds the minute for which a restarted node waits until the next one may stop.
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

// limitSystemdsWait ends the start of the unit after aloneAtMost, unless stop is called before.
func (o Options) limitSystemdsWait() (stop func() bool) {
	o.tellSystemd("STATUS=Not ready yet: opening the log, or waiting for the other nodes")
	return time.AfterFunc(aloneAtMost, func() { o.tellSystemd("READY=1") }).Stop
}

// tellWhenReady waits until /readyz would answer 200, and tells whoever has started the broker.
func (g *Gateway) tellWhenReady(ctx context.Context) {
	// A replaced or retired broker waits for an operator, whose `systemctl start` must return.
	for err := g.ready(); err != nil && !errors.Is(err, errReplaced) && !errors.Is(err, errRetired); err = g.ready() {
		select {
		case <-ctx.Done():
			return
		case <-time.After(100 * time.Millisecond):
		}
	}
	g.opts.tellSystemd("READY=1\nSTATUS=") // Nothing would keep a later status true.
	if g.isImage() {
		g.log.Info(startupComplete)
	}
}
