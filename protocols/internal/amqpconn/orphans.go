package amqpconn

import (
	"sync"
	"time"
)

// A client without confirms considers a message sent once its socket has accepted it, and may have
// acknowledged the job on another connection, as Celery does. RabbitMQ stores such a message when
// the alarm ends, even if the client has left. A blocked committer therefore outlives its
// connection, as an orphan.

const (
	// orphansMax limits the orphans' goroutines. The memory budget limits their messages.
	orphansMax = 4096
	// orphanRetryEvery is longer than RetryEvery, because no client waits.
	orphanRetryEvery = 500 * time.Millisecond
)

// Orphans tracks a server's blocked committers whose clients have left. The zero value is empty.
type Orphans struct {
	mu      sync.Mutex
	count   int
	stop    chan struct{}
	running sync.WaitGroup
}

// add registers an orphan. It returns the channel that Drop closes, or nil if there are too many
// orphans.
func (o *Orphans) add() <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.count >= orphansMax {
		return nil
	}
	if o.stop == nil {
		o.stop = make(chan struct{})
	}
	o.count++
	o.running.Add(1)
	return o.stop
}

func (o *Orphans) remove() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.count--
	o.running.Done()
}

// Drop discards the messages that are still blocked. Call it after all connections have ended.
func (o *Orphans) Drop() {
	o.mu.Lock()
	if o.stop != nil {
		close(o.stop)
		o.stop = nil
	}
	o.mu.Unlock()
	o.running.Wait()
}

// awaitRetry pauses a blocked commit, and reports whether to try it again.
func (p *committer[T]) awaitRetry(reason string, cause error) bool {
	if p.c.holdsUpOthers(cause, p.held()) {
		return false
	}
	if !p.c.IsGone() {
		p.block(reason, cause)
		if p.c.Pause(RetryEvery) {
			return true
		}
	}
	if !p.isOrphan() && !p.becomeOrphan(cause) {
		return false
	}
	select {
	case <-time.After(orphanRetryEvery):
		return true
	case <-p.dropOrphan:
		return false
	}
}

// isOrphan reports whether the committer has outlived its connection. The caller holds the lock,
// unless it is the committer's goroutine.
func (p *committer[T]) isOrphan() bool { return p.dropOrphan != nil }

// becomeOrphan keeps the committer running if it has messages that nobody will resend. The
// connection sees the committer as failed, so that the reader stops waiting and requeues its jobs.
func (p *committer[T]) becomeOrphan(cause error) bool {
	p.mu.Lock()
	if p.lastUnwanted > p.commits && p.c.forced.Load() == nil {
		p.dropOrphan = p.c.o.Orphans.add()
	}
	p.mu.Unlock()
	if !p.isOrphan() {
		return false
	}
	p.c.o.Log.Infof("connection %s: its unconfirmed messages will be stored when publishing resumes", p.c.Name)
	p.c.progress.conclude(p.id, 0, cause)
	p.unblock()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.err = cause
	p.idle.Broadcast()
	close(p.done)
	return true
}

// finishOrphan commits the last batch unless the blocked one failed. The caller holds the lock.
func (p *committer[T]) finishOrphan(err error) {
	if err == nil && p.filling.count() > 0 {
		err = p.commitNext()
	}
	if err != nil {
		p.c.o.Log.Warnf("connection %s: unconfirmed messages published just before it closed were lost: %v", p.c.Name, err)
	}
	p.releaseMemory()
	p.c.o.Orphans.remove()
}
