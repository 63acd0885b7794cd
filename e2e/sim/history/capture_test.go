package history

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/sim"
)

// In the scene "capture", messages reach a deduplicating queue directly, after a delay, or as dead
// letters. A capture topic must hold exactly the queue's messages, whether or not they were
// confirmed, except for the records that Kafka routes there.

func capturePublishes(s scene, _ time.Duration) {
	c, wait, routed := s.newClient(), s.name+"-wait", s.name+"-routed"
	// The topic comes first, so every node that knows the queue captures.
	s.repeat(fmt.Sprintf("topic create %s-all capture.exchanges=.* capture.keys=^(%s|%s)$ retention.ms=-1", s.name, s.name, wait), "already")
	s.repeat(fmt.Sprintf("topic create %s route.exchange=%s", routed, s.name), "already")
	s.retry("stuck", "the queues are declared", c, func(v *visit) error {
		ch, err := v.channel()
		if err != nil {
			return err
		}
		_, err = ch.QueueDeclare(s.name, true, false, false, false, amqp.Table{"x-message-deduplication": true, "x-cache-ttl": 300_000})
		_, waitErr := ch.QueueDeclare(wait, true, false, false, false, amqp.Table{"x-message-ttl": 200, "x-dead-letter-exchange": s.name})
		return errors.Join(err, waitErr, ch.ExchangeDeclare(s.name, "x-delayed-message", true, false, false, false, amqp.Table{"x-delayed-type": "fanout"}),
			ch.QueueBind(s.name, "", s.name, false, nil))
	})
	var confirmed []string
	bursts := 0
	for range 8 {
		s.retry("stuck", "a burst is confirmed", c, func(v *visit) error {
			bursts++
			bodies, err := s.publishCaptured(v, wait, bursts)
			confirmed = append(confirmed, bodies...)
			return err
		})
		time.Sleep(between(c.rand, 0, 300*time.Millisecond))
	}
	s.retry("stuck", "a record is routed", c, func(v *visit) error {
		return v.withKafka(func(k *kgo.Client) error {
			return produceOne(v.ctx, k, &kgo.Record{Topic: routed, Key: []byte(s.name), Value: []byte(foreign)})
		})
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastChecks = append(s.lastChecks, func() { s.checkCaptured(c, confirmed) })
}

// publishCaptured sends a pipelined burst, and returns the confirmed bodies that are no duplicates.
func (s scene) publishCaptured(v *visit, wait string, burst int) ([]string, error) {
	id := amqp.Table{"x-deduplication-header": fmt.Sprint(burst)}
	return publishEachWay(v, burst, []publishWay{
		{key: s.name, headers: id},
		{exchange: s.name, key: s.name, headers: id, missesQueue: true},
		{exchange: s.name, key: s.name},
		{exchange: s.name, key: s.name, headers: amqp.Table{"x-delay": 300}},
		{key: wait},
	})
}

type publishWay struct {
	exchange, key string
	headers       amqp.Table
	missesQueue   bool
}

const missesSuffix = "-misses"

// publishEachWay sends a pipelined burst, and returns the confirmed bodies that a queue must get.
func publishEachWay(v *visit, burst int, ways []publishWay) (confirmed []string, err error) {
	ch, err := v.confirmingChannel()
	if err != nil {
		return nil, err
	}
	var answers []*amqp.DeferredConfirmation
	for i, way := range ways {
		m := amqp.Publishing{DeliveryMode: deliveryMode(v.drawsTransient()), Headers: way.headers, Body: fmt.Append(nil, burst, "/", i)}
		if way.missesQueue {
			m.Body = append(m.Body, missesSuffix...)
		}
		answer, err := ch.PublishWithDeferredConfirm(way.exchange, way.key, false, false, m)
		if err != nil {
			return nil, err
		}
		answers = append(answers, answer)
	}
	for i, answer := range answers {
		if ok, err := answer.WaitContext(v.ctx); !ok {
			return confirmed, errors.Join(errors.New("no confirm"), err)
		} else if !ways[i].missesQueue {
			confirmed = append(confirmed, fmt.Sprint(burst, "/", i))
		}
	}
	return confirmed, nil
}

func drainSorted(ch *amqp.Channel, queue string, bodies *[]string) error {
	for {
		d, ok, err := ch.Get(queue, true)
		if !ok {
			slices.Sort(*bodies)
			return err
		}
		*bodies = append(*bodies, string(d.Body))
	}
}

func (s scene) checkCaptured(c *client, confirmed []string) {
	var queued, captured []string
	s.await("lost", patience, s.name+": the capture topic has the queue's messages", func() error {
		return within(patience, func(ctx context.Context) error {
			ch, err := c.newVisit(ctx).channel()
			if err == nil {
				err = errors.Join(drainSorted(ch, s.name, &queued), drainSorted(ch, s.name+"-all", &captured))
			}
			queued = slices.DeleteFunc(queued, func(body string) bool { return body == foreign })
			isMissing := func(body string) bool { return !slices.Contains(captured, body) }
			if err == nil && (!slices.Equal(queued, captured) || slices.ContainsFunc(confirmed, isMissing)) {
				err = fmt.Errorf("confirmed %v, queued %v, captured %v", confirmed, queued, captured)
			}
			return err
		})
	})
	s.note("", "%s: %d messages are captured", s.name, len(captured))
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(slices.Compact(slices.Clone(captured))) < len(captured) {
		s.wrong("twice", "%s: the topic has captured %v", s.name, captured)
	}
}

func TestCaptureStaysExactThroughAKill(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	steps := mustParse(t, "for 3s; 0s+0s capture; 800ms+1s kill leader")
	if o := (history{1, 3, steps}).run(t.Context()); o.rule != "" || !strings.Contains(o.log, "messages are captured") {
		t.Error(o)
	}
}
