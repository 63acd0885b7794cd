package history

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

// In the scene "heap", more messages die at once than one transaction of the log has room for. They
// come in one compressed batch, which a take reads whole. Each must become a dead letter, once.

// heapBytes is half as much again as the dead letters after which a transaction takes no more.
const heapBytes = 6 << 20

// heapEvery is how many histories there are for one with a heap, which costs as much as bulk.
const heapEvery = 12

// death is a way in which all messages of a queue die.
type death struct {
	arguments []any
	kill      func(ch *amqp.Channel, held []uint64) error // nil if it needs no worker
}

var deaths = map[string]death{
	"expired": {arguments: []any{"x-message-ttl", 300}},
	"maxlen":  {arguments: []any{"x-max-length", 0}},
	"rejected": {kill: func(ch *amqp.Channel, held []uint64) error {
		return ch.Nack(held[len(held)-1], true, false)
	}},
	"delivery_limit": {arguments: []any{"x-delivery-limit", 0}, kill: func(ch *amqp.Channel, held []uint64) (err error) {
		for _, tag := range held {
			err = errors.Join(err, ch.Reject(tag, true))
		}
		return err
	}},
}

func killHeap(s scene, _ time.Duration) {
	reason, c, dead := pick(s.newRand(s.name), names(deaths)...), s.newClient(), s.name+"-dead"
	if reason == "expired" && s.script.has("clock") { // a message may get a time that is an hour ahead
		reason = "maxlen"
	}
	args := lettersTo(dead)
	arguments(deaths[reason].arguments...)(nil, args)
	s.retry("stuck", "the queues for "+reason+" are declared", c, func(v *visit) error {
		ch, err := v.channel()
		if err != nil {
			return err
		}
		_, errDead := ch.QueueDeclare(dead, true, false, false, false, nil)
		_, err = ch.QueueDeclare(s.name, true, false, false, false, args)
		return errors.Join(errDead, err)
	})
	var letters owed
	s.retry("stuck", "the heap is stored", c, func(v *visit) (err error) {
		letters, err = produceHeap(v, s.name)
		return err
	})
	s.tally[checkHeap].judged.Add(int64(len(letters)))
	s.retry("lost", "the heap has become dead letters", c, func(v *visit) error {
		if err := deaths[reason].collect(v, s.name, letters); len(letters) > 0 {
			return fmt.Errorf("%q are missing: %w", names(letters), err)
		}
		return nil
	})
	s.remove(s.name)
	s.remove(dead)
}

// produceHeap returns the beginnings of its bodies, which are new at each call.
func produceHeap(v *visit, queue string) (owed, error) {
	count, heap, stored := 12+rand.IntN(30), rand.Uint32(), owed{}
	err := v.withKafka(func(c *kgo.Client) error {
		answers := make(chan error, count)
		for i := range count {
			head := fmt.Sprintf("%08x-%d", heap, i)
			stored[head] = true
			body := append([]byte(head+" "), make([]byte, heapBytes/count)...)
			c.Produce(v.ctx, &kgo.Record{Topic: queue, Value: body}, func(_ *kgo.Record, err error) { answers <- err })
		}
		err := c.Flush(v.ctx)
		for i := 0; err == nil && i < count; i++ {
			err = <-answers
		}
		return err
	}, kgo.ManualFlushing(), kgo.ProducerBatchMaxBytes(2*heapBytes), kgo.ProducerBatchCompression(kgo.SnappyCompression()))
	return stored, err
}

// collect kills what the queue delivers, until all letters have come. It acknowledges no letter, so
// that the next visit finds them too.
func (d death) collect(v *visit, queue string, missing owed) error {
	ch, err := v.channel()
	if err != nil {
		return err
	}
	letters, err := ch.Consume(queue+"-dead", "", false, false, false, false, nil)
	if err == nil && d.kill != nil {
		err = d.startKilling(v, queue)
	}
	if err != nil {
		return err
	}
	first := map[string]bool{}
	for letter := range letters {
		head, _, _ := strings.Cut(string(letter.Body[:20]), " ")
		if !letter.Redelivered && first[head] {
			v.wrong("twice", "%s of %s has two dead letters", head, queue)
		}
		first[head] = first[head] || !letter.Redelivered
		if delete(missing, head); len(missing) == 0 {
			return nil
		}
	}
	return errors.New("the consumer has ended")
}

// startKilling has a worker hold deliveries until no more come, and then answer them all at once.
func (d death) startKilling(v *visit, queue string) error {
	ch, err := v.channel()
	if err != nil {
		return err
	}
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	go func() {
		var held []uint64
		for isWorking := err == nil; isWorking; {
			select {
			case delivery, isOpen := <-deliveries:
				held, isWorking = append(held, delivery.DeliveryTag), isOpen
			case <-time.After(300 * time.Millisecond):
				isWorking, held = len(held) == 0 || d.kill(ch, held) == nil, nil
			}
		}
		_ = ch.Close() // the visit ends with its time limit, and the next one has a new worker
	}()
	return err
}
