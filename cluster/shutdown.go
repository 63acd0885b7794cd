package cluster

import (
	"cmp"
	"errors"
	"sync"
	"time"
)

// JetStream can deadlock when a write fails while it trims the stream. Its server then cannot be
// shut down, keeps its vote and its connections, and stalls the other servers. Only the end of the
// process frees them.

// shutdownLimit is how long the embedded server may take to shut down.
const shutdownLimit = 20 * time.Second

var errServerHangs = errors.New("the embedded NATS server does not stop, so this process must be started again")

// serverShutdown is the one attempt to shut a server down.
type serverShutdown struct {
	limit time.Duration // 0: shutdownLimit
	once  sync.Once
	err   error
}

// shutDown shuts the embedded server down, if there is one. It returns errServerHangs if that takes
// too long. The time for which the disk hangs does not count, because a new process would wait too.
func (b *broker) shutDown() error {
	if b.srv == nil {
		return nil
	}
	b.shutdown.once.Do(func() {
		done := make(chan struct{})
		go func() {
			b.srv.Shutdown()
			b.srv.WaitForShutdown() // supervise may have begun the shutdown
			close(done)
		}()
		for left := cmp.Or(b.shutdown.limit, shutdownLimit); left > 0; {
			select {
			case <-done:
				return
			case <-time.After(retryPause):
			}
			if !b.disk.Hangs() {
				left -= retryPause
			}
		}
		b.shutdown.err = errServerHangs
	})
	return b.shutdown.err
}
