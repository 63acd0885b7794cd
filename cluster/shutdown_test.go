package cluster

import (
	"errors"
	"strings"
	"testing"
	"time"
)

// stallingLog holds a server up at the beginning of its shutdown, until release is closed.
type stallingLog struct {
	*natsLog
	release chan struct{}
}

func (l stallingLog) Noticef(format string, _ ...any) {
	if strings.HasPrefix(format, "Initiating Shutdown") {
		<-l.release
	}
}

func TestAPeerDoesNotWaitForEverForAServerThatHangs(t *testing.T) {
	t.Parallel()
	o := newTrio(t).nodes[0].options()
	quiet := func(string, ...any) {}
	o.Logf = quiet
	p, err := Start(o)
	must(t, err)
	log := stallingLog{&natsLog{logf: quiet, warnf: quiet, errorf: quiet, fail: p.b.fail}, make(chan struct{})}
	defer p.b.srv.WaitForShutdown()
	defer close(log.release)
	p.b.srv.SetLoggerV2(log, false, false, false)
	p.b.shutdown.limit = 100 * time.Millisecond
	p.b.fail("a write has failed")
	if err := p.AwaitRoom(limited(t)); !errors.Is(err, errServerHangs) {
		t.Errorf("waiting for room ended with %v", err)
	}
	if err := p.Close(); !errors.Is(err, errServerHangs) {
		t.Errorf("closing ended with %v", err)
	}
}
