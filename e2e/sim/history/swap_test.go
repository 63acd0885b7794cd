package history

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/sim"
)

// In the scene "swap", a service replaces its two AMQP workers with members of the queue's share
// group and back, one at a time, while jobs arrive. Each confirmed job must be done or become a
// dead letter. Some jobs always fail, and must not fail more often than the delivery limit allows.

const swapLimit = 3

// service is the account of that scene. world.mu guards its maps.
type service struct {
	scene
	open     map[string]bool // the confirmed jobs that are neither done nor dead letters
	ended    map[string]bool
	failures map[string]int // that the broker has confirmed
}

func swapWorkers(s scene, hold time.Duration) {
	w := &service{s, map[string]bool{}, map[string]bool{}, map[string]int{}}
	hold += 2 * time.Second
	s.retry("stuck", "the queues are declared", s.newClient(), w.declare)
	ctx, stop := context.WithCancel(context.Background())
	var workers sync.WaitGroup
	for first := range 2 {
		workers.Go(func() {
			c := s.newClient()
			for turn := first; ctx.Err() == nil; turn++ { // the two are replaced at different times
				life, end := context.WithTimeout(ctx, between(c.rand, hold/8, hold/2)+time.Duration(turn)*200*time.Millisecond)
				err := []func(*visit) error{w.workAMQP, w.workShared}[turn/2%2](c.newVisit(life))
				end()
				s.note("swaps", "%s: a worker stops: %v", s.name, err)
				sleep(ctx, 100*time.Millisecond)
			}
		})
	}
	publisher, sent := s.newClient(), 0
	for end := time.Now().Add(2 * hold); time.Now().Before(end); time.Sleep(hold / 12) {
		s.retry("stuck", "jobs are confirmed", publisher, func(v *visit) error { return w.publish(v, &sent) })
	}
	s.retry("lost", "each job is done or a dead letter", s.newClient(), w.collect)
	s.judged(checkSwapped)
	stop()
	hung := s.watch(s.script.longest()+patience, s.name+": the workers have stopped")
	workers.Wait()
	hung.Stop()
	s.remove(s.name)
	s.remove(s.name + "-dead")
}

func (w *service) declare(v *visit) error {
	ch, err := v.channel()
	if err != nil {
		return err
	}
	_, deadErr := ch.QueueDeclare(w.name+"-dead", true, false, false, false, nil)
	_, err = ch.QueueDeclare(w.name, true, false, false, false, amqp.Table{
		"x-queue-type": "quorum", "x-delivery-limit": swapLimit, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": w.name + "-dead",
		"x-delayed-retry-type": "failed", "x-delayed-retry-min": retryDelay.Milliseconds(),
	})
	return errors.Join(deadErr, err)
}

// publish never sends a job twice, so that each job is one message.
func (w *service) publish(v *visit, sent *int) error {
	ch, err := v.channel()
	if err == nil {
		err = ch.Tx()
	}
	var jobs []string
	for ; err == nil && len(jobs) < 3; *sent++ {
		jobs = append(jobs, fmt.Sprint(pick(v.rand, "good ", "good ", "bad "), *sent))
		err = ch.Publish("", w.name, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(jobs[len(jobs)-1])})
	}
	if err == nil {
		err = ch.TxCommit()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, job := range jobs {
		if err == nil && !w.ended[job] {
			w.open[job] = true
		}
	}
	return err
}

// handle reports whether a job has succeeded.
func (w *service) handle(v *visit, job string) bool {
	sleep(v.ctx, between(v.rand, 0, 30*time.Millisecond))
	v.cue(cueAnswer, v.node)
	if strings.HasPrefix(job, "bad") {
		return false
	}
	w.end(job)
	return true
}

func (w *service) end(job string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ended[job] = true
	delete(w.open, job)
}

func (w *service) noteFailure(side, job string, isStale bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.note(side+" failures", "%s: %s has failed", w.name, job)
	if !w.judges(checkLimit, isStale) {
		return
	}
	if w.failures[job]++; w.failures[job] > swapLimit+1 {
		w.wrong("twice", "%s of %s has failed %d times, and the delivery limit is %d", job, w.name, w.failures[job], swapLimit)
	}
}

// workAMQP answers in transactions, so that it knows which failures the broker has stored.
func (w *service) workAMQP(v *visit) error {
	began := time.Now()
	ch, err := v.channel()
	if err != nil {
		return err
	}
	if err := errors.Join(ch.Tx(), ch.Qos(pick(v.rand, 1, 5), 0, false)); err != nil {
		return err
	}
	jobs, err := ch.Consume(w.name, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	for d := range jobs {
		if failed, _ := d.Headers["x-delivery-count"].(int64); failed > swapLimit {
			w.wrong("twice", "%s of %s is delivered after %d failures", d.Body, w.name, failed)
		}
		if w.handle(v, string(d.Body)) {
			err = errors.Join(d.Ack(false), ch.TxCommit())
		} else if err = errors.Join(d.Reject(true), ch.TxCommit()); err == nil {
			w.noteFailure("AMQP", string(d.Body), w.mayBeStale(v, began))
		}
		if err != nil {
			break
		}
	}
	return err
}

// mayBeStale reports whether a node may have lost the claim of a delivery before its answer.
func (w *service) mayBeStale(v *visit, since time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return v.isCluster() && w.wasUnhealed(since)
}

func (w *service) workShared(v *visit) error {
	began := time.Now()
	var isRefused atomic.Bool
	answered := kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { isRefused.CompareAndSwap(false, !results.Ok()) })
	return v.withKafka(func(c *kgo.Client) error {
		for records := v.poll(c.PollFetches); len(records) > 0; records = v.poll(c.PollFetches) {
			var failed []string
			for _, r := range records {
				if w.handle(v, string(r.Value)) {
					r.Ack(kgo.AckAccept)
				} else {
					r.Ack(kgo.AckRelease)
					failed = append(failed, string(r.Value))
				}
			}
			if err := v.flushAcks(c); err != nil {
				return err
			}
			if !isRefused.Swap(false) {
				for _, job := range failed {
					w.noteFailure("share", job, w.mayBeStale(v, began))
				}
			}
		}
		return nil
	}, kgo.ShareGroup(w.name), kgo.ConsumeTopics(w.name), kgo.ShareMaxRecords(pick[int32](v.rand, 1, 10)), answered)
}

// collect reads the dead letters, and returns an error while a job is open.
func (w *service) collect(v *visit) error {
	ch, err := v.channel()
	for ok := err == nil; ok; {
		var d amqp.Delivery
		if d, ok, err = ch.Get(w.name+"-dead", false); ok {
			w.end(string(d.Body))
			err = d.Ack(false)
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.open) > 0 {
		return fmt.Errorf("the jobs %q are open: %w", names(w.open), err)
	}
	return nil
}

func TestWorkersAreReplacedInBothDirections(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	expectCounted(t, 1, "for 12s; 0s+6s swap; 3s+500ms power n1; 8s+1s kill n1", "AMQP failures", "share failures")
	expectCounted(t, 3, "for 12s; 0s+6s swap; 3s+2s kill n1; 8s+2s kill n2", "AMQP failures", "share failures")
}
