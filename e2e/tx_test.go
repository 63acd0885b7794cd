package e2e

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// Workers take jobs from a queue and publish a result for each to two queues, while the broker is
// killed again and again. With tx each queue ends with each id once. The control, which publishes
// with confirms and then acknowledges, shows that the same kills cause repeats.
func TestTxProcessesEachMessageOnceAcrossKills(t *testing.T) {
	t.Parallel()
	for _, tx := range []bool{true, false} {
		t.Run(fmt.Sprint("tx=", tx), func(t *testing.T) {
			t.Parallel()
			kills := 4
			if seed.Soaking() {
				kills = 40
			}
			p, r := newPipeline(t, tx), seed.Rand(t)
			for range kills {
				p.workUntilKilled(r)
			}
			must(t, p.work(p.channel(), func() {}))
			for _, queue := range resultQueues {
				if ids, messages := p.results(queue); ids != p.jobs || (messages == ids) != tx {
					t.Errorf("queue %s has %d results for %d of %d jobs", queue, messages, ids, p.jobs)
				}
			}
		})
	}
}

var resultQueues = []string{"billing", "audit"}

// pipeline is a broker with a queue of jobs and a fanout to the result queues.
type pipeline struct {
	t    *testing.T
	b    *harness.Broker
	tx   bool
	jobs int
}

func newPipeline(t *testing.T, tx bool) *pipeline {
	p := &pipeline{t: t, b: harness.Start(t, harness.Options{}), tx: tx}
	ch := p.channel()
	client.Declare(t, ch, "jobs", nil)
	must(t, ch.ExchangeDeclare("results", "fanout", true, false, false, false, nil))
	for _, queue := range resultQueues {
		client.Declare(t, ch, queue, nil)
		must(t, ch.QueueBind(queue, "", "results", false, nil))
	}
	return p
}

func (p *pipeline) channel() *amqp.Channel {
	ch := client.OpenChannel(p.t, client.DialAMQP(p.t, p.b))
	if p.tx {
		must(p.t, ch.Tx())
	} else {
		must(p.t, ch.Confirm(false))
	}
	return ch
}

// workUntilKilled adds jobs and starts workers. One of them kills the broker between a publish and
// its ack, while the others are at any point, most of the time inside a commit.
func (p *pipeline) workUntilKilled(r *rand.Rand) {
	ids := make([]string, 60)
	for i := range ids {
		p.jobs++
		ids[i] = fmt.Sprint(p.jobs)
	}
	client.PublishConfirmed(p.t, client.DialAMQP(p.t, p.b), "jobs", ids...)
	must(p.t, p.b.Settle())
	var left atomic.Int64
	left.Store(20 + r.Int64N(30))
	killed := fmt.Errorf("the workers stopped before job %d", left.Load())
	channels := make([]*amqp.Channel, 8)
	for i := range channels {
		channels[i] = p.channel()
	}
	var workers sync.WaitGroup
	for _, ch := range channels {
		workers.Go(func() {
			p.work(ch, func() { // the kill ends the work
				if left.Add(-1) == 0 {
					killed = p.b.Kill()
				}
			})
		})
	}
	workers.Wait()
	must(p.t, killed)
	must(p.t, p.b.Start())
}

// work processes jobs until there is none.
func (p *pipeline) work(ch *amqp.Channel, beforeAck func()) error {
	for {
		job, ok, err := ch.Get("jobs", false)
		if err != nil || !ok {
			return err
		}
		confirm, err := ch.PublishWithDeferredConfirm("results", "", false, false, amqp.Publishing{Body: job.Body})
		if err != nil {
			return err
		}
		if !p.tx && !confirm.Wait() {
			return fmt.Errorf("the result of job %s was not confirmed", job.Body)
		}
		beforeAck()
		if err = job.Ack(false); err == nil && p.tx {
			err = ch.TxCommit()
		}
		if err != nil {
			return err
		}
	}
}

// results counts the distinct ids and the messages of a queue.
func (p *pipeline) results(queue string) (ids, messages int) {
	must(p.t, p.b.Settle())
	records, seen := client.FetchAll(p.t, p.b, queue), map[string]bool{}
	for _, r := range records {
		seen[string(r.Value)] = true
	}
	return len(seen), len(records)
}
