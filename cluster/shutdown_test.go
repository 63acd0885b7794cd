package cluster

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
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
	sim.Test(t)
	o := newTrio(t).nodes[0].options()
	quiet := func(string, ...any) {}
	o.Logger = seed.Logger(quiet)
	p, err := Start(o)
	must(t, err)
	log := stallingLog{&natsLog{logf: quiet, warnf: quiet, errorf: quiet, fail: p.b.fail}, make(chan struct{})}
	defer p.b.srv.WaitForShutdown()
	defer close(log.release)
	p.b.srv.SetLoggerV2(log, false, false, false)
	p.b.shutdown.limit.Store(int64(100 * time.Millisecond))
	p.b.fail("a write has failed")
	if err := p.AwaitDiskSpace(limited(t)); !errors.Is(err, ErrServerHangs) {
		t.Errorf("waiting for room ended with %v", err)
	}
	if err := p.Close(); !errors.Is(err, ErrServerHangs) {
		t.Errorf("closing ended with %v", err)
	}
}

func TestAServerThatKeepsALockIsAFaultAndIsAbandoned(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	o := newTrio(t).nodes[0].options()
	o.Logger, o.DiskTimeout = seed.Logger(func(string, ...any) {}), time.Second
	p, err := Start(o)
	must(t, err)
	p.b.shutdown.limit.Store(int64(100 * time.Millisecond))
	defer p.b.srv.WaitForShutdown()
	group := natsd.RaftGroups(p.b.srv)[0].(sync.Locker)
	group.Lock()
	defer group.Unlock()
	select {
	case err = <-p.Abandoned():
	case <-time.After(12 * lockLimitMin):
	}
	if !errors.Is(err, ErrServerHangs) || !strings.Contains(err.Error(), "has not answered") || errors.As(err, new(*FaultError)) {
		t.Errorf("the server is abandoned with %v, after the fault %v", err, p.Fault())
	}
	if err := p.Close(); !errors.Is(err, ErrServerHangs) {
		t.Errorf("closing ended with %v", err)
	}
}
