package history

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// A no-ack consumer loses the messages that are on their way when its connection breaks. So the
// reader "no-ack" ends most visits with a cancel, after which nothing may be missing.

// addNoAck draws the reader "no-ack", and the scene "call" most often where a cluster deals. Few
// queues get the reader, because it prevents dispatch on append, leaves no backlog, and its breaks excuse
// losses.
func (d *drawer) addNoAck() {
	every := 8
	if d.steady {
		every = 2
	}
	for _, f := range d.flows {
		if f.isQueue && d.IntN(8) == 0 {
			for range 1 + d.IntN(2) {
				d.add("read", f.name, "no-ack")
			}
		}
	}
	if d.IntN(every) == 0 {
		d.addScene("call", d.all(names(faults)...))
	}
	d.sort()
}

func consumeWithoutAcks(v *visit) error {
	// The connection outlasts the visit, so that the cancel can be answered.
	connected, hangUp := context.WithCancel(context.Background())
	defer hangUp()
	drops := v.rand.IntN(6) == 0
	defer context.AfterFunc(v.ctx, func() {
		if !drops || !v.faulty.Load() {
			sleep(connected, lastBytes)
		}
		hangUp()
	})()
	line := &visit{client: v.client, ctx: connected, node: v.node}
	ch, err := line.channel()
	if v.isLossy = line.isLossy; err != nil {
		return err
	}
	err = v.takeUntilCancelled(ch)
	if refusal, is := errors.AsType[*amqp.Error](err); err != nil && !(is && refusal.Server && refusal.Recover) {
		v.noteBreak(drops)
	}
	return err
}

// takeUntilCancelled returns nil if the client has got all that the broker has sent.
func (v *visit) takeUntilCancelled(ch *amqp.Channel) error {
	const tag = "no-ack"
	deliveries, err := ch.Consume(v.from, tag, true, false, false, false, nil)
	if err != nil {
		return err
	}
	defer context.AfterFunc(v.ctx, func() { _ = ch.Cancel(tag, false) })() // an error closes ch
	for {
		stop := v.watchWaiting()
		d, isOpen := <-deliveries
		if stop(); !isOpen {
			break
		}
		v.noteAnswer(v.take(d.Body, !d.Redelivered), accept)
		v.checkUserID(d.UserId)
	}
	if ch.IsClosed() {
		return amqp.ErrClosed
	}
	v.note("", "%s: is cancelled", v.name)
	return nil
}

// noteBreak lets a broken connection excuse losses, unless it had no reason to break.
func (v *visit) noteBreak(isOwnDoing bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if isOwnDoing || v.isLossy || v.wasUnhealed(v.began) {
		v.flow.breaks = append(v.flow.breaks, moment{v, time.Now()})
	}
}

// moment is when something has happened to a visit.
type moment struct {
	by *visit
	at time.Time
}

// mayBeSpilled reports whether a message may have been on its way to a no-ack consumer whose
// connection broke. The caller holds mu.
func (f *flow) mayBeSpilled(m *message) bool {
	return slices.ContainsFunc(f.breaks, func(b moment) bool {
		// A message comes after a later one of its lane only if somebody else has held it.
		isPassed := b.by.latest[lane{m.by, m.priority}] > m.number && !anyOverlaps(f.moves, m.sent, b.at) &&
			!slices.ContainsFunc(f.takers, func(r *visit) bool { return r != b.by && r.taking.overlaps(m.sent, b.at) })
		return !isPassed && b.by.taking.overlaps(m.sent, time.Now())
	})
}

// checkAfterNoAck judges a delivery or a dead letter by whether a no-ack consumer has had the
// message. The caller holds mu.
func (v *visit) checkAfterNoAck(m *message, isFirst bool) {
	r := v.reader.receipt(m)
	last := r.noAck
	if v.kind.noAck {
		r.noAck = moment{v, time.Now()}
		v.judged(checkNoAck)
	}
	if last.by == nil {
		return
	}
	// A worker's buffer may still have a delivery that the broker has taken back.
	isOlder := v != last.by && v.began.Before(last.at) && (v.kind.hasLocks || v.mayBeDropped(v.began))
	switch {
	case isOlder || anyOverlaps(v.flow.moves, m.sent, time.Now()):
	case !v.mayRepeat(last):
		v.wrong("twice", "%s got %d, which %s got %v ago from a sound node", v.name, m.number, last.by.name, time.Since(last.at))
	case isFirst && v.from == v.flow.name:
		v.wrong("twice", "%s got %d after %s, and it is not marked as redelivered", v.name, m.number, last.by.name)
	}
	v.judges(checkNoAck, true)
}

// mayRepeat reports whether a single node may have crashed before a no-ack delivery was on its
// disk. A cluster replicates the message's end before it delivers. The caller holds mu.
func (w *world) mayRepeat(delivery moment) bool {
	return !w.isCluster() && w.mayHaveRefused(delivery.by.node, delivery.at)
}

// In the scene "call", a service echoes the requests of its exclusive queue to a caller on any
// node. Neither of them acknowledges. Each answer must come once, in order and promptly.

const directReplies = "amq.rabbitmq.reply-to"

func callService(s scene, hold time.Duration) {
	s.tryOnce("lost", checkCalled, "all calls are answered", func(v *visit) error {
		service, err := s.newClient().newVisit(v.ctx).listenOn("")
		if err != nil {
			return err
		}
		go func() {
			for d := range service.deliveries {
				_ = service.Publish("", d.ReplyTo, false, false, amqp.Publishing{Body: d.Body}) // the caller misses it
			}
		}()
		caller, err := v.listenOn(pick(v.rand, "", directReplies))
		// A queue is assigned only some time after its consumer has come.
		for next, end := 0, time.Now().Add(time.Second+hold); err == nil && time.Now().Before(end); {
			count := pick(v.rand, 1, 1, 5)
			err, next = caller.call(service.queue, next, next+count), next+count
			sleep(v.ctx, between(v.rand, 0, 600*time.Millisecond))
		}
		return err
	})
}

// party is the service or the caller.
type party struct {
	*amqp.Channel
	queue      string
	deliveries <-chan amqp.Delivery
}

// listenOn consumes from a queue, or from a new exclusive one if the name is "".
func (v *visit) listenOn(queue string) (party, error) {
	ch, err := v.channel()
	q := amqp.Queue{Name: queue}
	if err == nil && queue == "" {
		q, err = ch.QueueDeclare("", false, false, true, false, nil)
	}
	if err != nil {
		return party{}, err
	}
	deliveries, err := ch.Consume(q.Name, "", true, false, false, false, nil)
	return party{ch, q.Name, deliveries}, err
}

// call sends a range of numbers at once, and waits for their echoes.
func (p party) call(service string, first, end int) error {
	for n := first; n < end; n++ {
		if err := p.Publish("", service, false, false, amqp.Publishing{ReplyTo: p.queue, Body: []byte(strconv.Itoa(n))}); err != nil {
			return err
		}
	}
	for n := first; n < end; n++ {
		select {
		case d := <-p.deliveries:
			if string(d.Body) != strconv.Itoa(n) {
				return fmt.Errorf("call %d has the answer %q in %s", n, d.Body, p.queue)
			}
		case <-time.After(promptLimit):
			return fmt.Errorf("call %d has no answer in %s", n, p.queue)
		}
	}
	return nil
}

func TestABreakExcusesOnlyWhatMayHaveBeenOnItsWay(t *testing.T) {
	t.Parallel()
	at := func(second int) time.Time { return time.Unix(int64(second), 0) }
	writer, rival := &visit{}, &visit{taking: &period{at(1), at(2)}}
	broken := &visit{taking: &period{at(1), at(8)}, latest: sequence{{by: writer}: 5}}
	f := &flow{takers: []*visit{rival, broken}, breaks: []moment{{broken, at(7)}}}
	for n, want := range map[int]bool{2: true, 4: false, 6: true, 9: false} {
		if got := f.mayBeSpilled(&message{number: n, by: writer, sent: at(n)}); got != want {
			t.Errorf("the message of second %d is excused: %v, want %v", n, got, want)
		}
	}
}
