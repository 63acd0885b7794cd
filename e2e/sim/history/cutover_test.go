package history

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/sim"
)

// In the scene "cutover", two queues are cut over to a bound topic and a capture topic under
// traffic. The group commits some records, and a rollback returns the rest. Nobody acknowledges a
// message before the end, so the queues must then hold exactly those that the group did not commit.
type cutoverScene struct {
	scene
	confirmed []string
	committed map[string]bool // false: the group's commit has had no response
}

func cutOverAndBack(base scene, hold time.Duration) {
	s, c := &cutoverScene{scene: base, committed: map[string]bool{}}, base.newClient()
	s.retry("stuck", "the queues are declared", c, s.declareQueues)
	s.repeat(s.expand("topic create Q-all capture.exchanges=default capture.keys=^Q(-other|-peer)?$ retention.ms=-1"), "already")
	s.repeat(s.expand("topic create Q-events retention.ms=-1 -partitions 2"), "already")
	s.repeat(s.expand("topic bind Q-events Q"))

	var publishing sync.WaitGroup
	var isOver atomic.Bool
	publishing.Go(func() {
		const burstsMax = 60
		for publisher, burst := s.newClient(), 0; burst < burstsMax && !isOver.Load(); {
			s.retry("stuck", "a burst is confirmed", publisher, func(v *visit) error { burst++; return s.publishBurst(v, burst) })
			time.Sleep(between(publisher.rand, 0, 400*time.Millisecond))
		}
	})
	time.Sleep(between(c.rand, 0, 300*time.Millisecond))
	s.retry("stuck", "the queue is cut over", c, s.cutOver)
	err := within(10*time.Second, func(ctx context.Context) error { return s.commitSome(c.newVisit(ctx)) })
	s.note("", "%s: the group has read %d messages: %v", s.name, len(s.committed), err)
	time.Sleep(hold)
	s.rollBack()
	isOver.Store(true)
	publishing.Wait()

	s.mu.Lock()
	defer s.mu.Unlock()
	// A cutover command without a response may have taken effect after the rollback.
	s.lastChecks = append(s.lastChecks, s.rollBack, func() { s.checkSides(c) })
}

func (s *cutoverScene) expand(text string) string { return strings.ReplaceAll(text, "Q", s.name) }

func (s *cutoverScene) declareQueues(v *visit) error {
	ch, err := v.channel()
	if err != nil {
		return err
	}
	_, err = ch.QueueDeclare(s.name, true, false, false, false, nil)
	_, waitErr := ch.QueueDeclare(s.name+"-wait", true, false, false, false, amqp.Table{"x-message-ttl": 200, "x-dead-letter-exchange": s.name})
	_, peerErr := ch.QueueDeclare(s.name+"-peer", true, false, false, false, nil)
	return errors.Join(err, waitErr, peerErr, ch.ExchangeDeclare(s.name, "x-delayed-message", true, false, false, false, amqp.Table{"x-delayed-type": "fanout"}),
		ch.QueueBind(s.name, "", s.name, false, nil))
}

func (s *cutoverScene) publishBurst(v *visit, burst int) error {
	bodies, err := publishEachWay(v, burst, []publishWay{
		{key: s.name},
		{key: s.name + "-peer"},
		{key: s.name + "-wait"},
		{key: s.name + "-other", headers: amqp.Table{"BCC": []any{s.name}}},
		{key: s.name + "-other", missesQueue: true},
		{exchange: s.name},
		{exchange: s.name, headers: amqp.Table{"x-delay": 300}},
	})
	s.confirmed = append(s.confirmed, bodies...)
	return err
}

// cutOver runs the command beside a consumer, which a queue with a backlog needs.
func (s *cutoverScene) cutOver(v *visit) error {
	ch, err := v.channel()
	if err != nil {
		return err
	}
	for _, queue := range []string{s.name, s.name + "-peer"} {
		if _, err := ch.Consume(queue, queue, false, false, false, false, nil); err != nil {
			return err
		}
	}
	out, err := s.commandAt(v.node, strings.Fields(s.expand("move Q Q-peer -to-group Q -topics Q-all,Q-events -timeout 100ms"))...)
	if strings.Contains(out, "is cut over, but") {
		return nil
	}
	return err
}

func (s *cutoverScene) commitSome(v *visit) error {
	return v.withKafka(func(k *kgo.Client) error {
		records := k.PollRecords(v.ctx, 1+v.rand.IntN(40)).Records()
		err := k.CommitRecords(v.ctx, records...)
		for _, r := range records {
			s.committed[string(r.Value)] = err == nil
		}
		return err
	}, kgo.ConsumerGroup(s.name), kgo.ConsumeTopics(s.name+"-all", s.name+"-events"), kgo.DisableAutoCommit(), kgo.SessionTimeout(6*time.Second))
}

func (s *cutoverScene) rollBack() {
	s.retry("stuck", "the cutover is rolled back", s.newClient(), func(v *visit) error {
		out, err := s.commandAt(v.node, strings.Fields(s.expand("move Q Q-peer -from-group Q -topics Q-all,Q-events -unrouted skip"))...)
		if strings.Contains(out, "its AMQP consumers have it") {
			return nil
		}
		return err
	})
}

func (s *cutoverScene) checkSides(c *client) {
	time.Sleep(time.Second) // for the last delayed messages, which may be unconfirmed
	var bodies []string
	queued := map[string]int{}
	s.await("lost", patience, s.name+": the queue or the group has each message", func() error {
		return within(patience, func(ctx context.Context) error {
			ch, err := c.newVisit(ctx).channel()
			if err == nil {
				err = errors.Join(drainSorted(ch, s.name, &bodies), drainSorted(ch, s.name+"-peer", &bodies))
			}
			clear(queued)
			for _, body := range bodies {
				queued[body]++
			}
			for _, body := range s.confirmed {
				if _, read := s.committed[body]; err == nil && !read && queued[body] == 0 {
					err = fmt.Errorf("neither has %s", body)
				}
			}
			return err
		})
	})
	s.note("", "%s: %d messages for the queue, %d for the group", s.name, len(bodies), len(s.committed))
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, body := range bodies {
		if strings.HasSuffix(body, missesSuffix) {
			s.wrong("forged", "%s: the rollback has copied %s", s.name, body)
		} else if queued[body] > 1 || s.committed[body] {
			s.wrong("twice", "%s: the queue has %s %d times; committed by the group: %v", s.name, body, queued[body], s.committed[body])
		}
	}
}

func TestCutoverStaysExactThroughALossOfPower(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	steps := mustParse(t, "for 4s; set group.initial_delay=0s; 0s+3s cutover; 2500ms+500ms power n1")
	bothSides := regexp.MustCompile(`(?s)copied [1-9].* [1-9]\d* for the group`)
	if o := (history{1, 1, steps}).run(t.Context()); o.rule != "" || !bothSides.MatchString(o.log) {
		t.Error(o)
	}
}
