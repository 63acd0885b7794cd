package history

import (
	"fmt"
	"math/rand/v2"
	"time"

	amqp10 "github.com/Azure/go-amqp"
)

// In the scene "poison", a listener takes one message at a time from a queue that the broker has
// made for a link, and fails the first message again and again. That message must wait with growing
// pauses, let the others pass, and come back until the listener accepts it.

const (
	poisonBody = "the poison"
	// A message waits firstPause after patientFailures, and twice as long after each further one.
	patientFailures = 10
	firstPause      = time.Second
	longestPause    = 32 * time.Second
)

// listener is the account of that scene.
type listener struct {
	scene
	source source
	began  time.Time
	others owed
	enough int // failures, after which it accepts the message if the others have passed

	failures int       // that the broker has confirmed
	failed   time.Time // before the last of them was sent
	hasCopy  bool      // the sender may have stored the message twice
	isDone   bool
}

func poison(s scene, _ time.Duration) {
	l := &listener{scene: s, source: source{capability: "queue"}, began: time.Now(), others: owed{}, enough: patientFailures + rand.IntN(3)}
	c, sender, queue := s.newClient(), s.newSender(), s.name
	attach := func(v *visit) error { _, err := l.source.attach(v, s.name); return err }
	switch rand.IntN(4) { // who makes the queue
	case 0:
		l.source, queue = source{"topic", true}, subscriptionOf(c)
		fallthrough
	case 1:
		s.retry("stuck", "the listener comes", c, attach)
	case 2:
		s.retry("stuck", "kafka comes", c, func(v *visit) error { return produceForeign(v, s.name) })
	}
	l.hasCopy = sender.send(poisonBody) > 1
	for i := range 3 {
		body := fmt.Sprint("message ", i)
		sender.send(body)
		l.others[body] = true
	}
	sender.hangUp()
	s.retry("lost", "the listener has all its messages", c, l.listen)
	s.remove(queue)
}

func (l *listener) listen(v *visit) error {
	link, err := l.source.attach(v, l.name)
	for err == nil && !l.isDone {
		var in *amqp10.Message
		if in, err = receiveOne(v.ctx, link); err == nil {
			err = l.answer(v, link, in)
		}
	}
	if l.isDone {
		return nil
	}
	return fmt.Errorf("%d others are missing after %d failures: %w", len(l.others), l.failures, err)
}

func (l *listener) answer(v *visit, link *amqp10.Receiver, in *amqp10.Message) error {
	if body := string(in.GetData()); body != poisonBody {
		delete(l.others, body)
		return link.AcceptMessage(v.ctx, in)
	}
	if l.failures >= patientFailures {
		l.checkPause()
	}
	if l.isDone = l.failures >= l.enough && len(l.others) == 0; l.isDone {
		return link.AcceptMessage(v.ctx, in)
	}
	sent := time.Now()
	if err := link.ModifyMessage(v.ctx, in, &amqp10.ModifyMessageOptions{DeliveryFailed: true}); err != nil {
		return err
	}
	l.failures, l.failed = l.failures+1, sent
	return nil
}

// checkPause judges the return of the message. A fault may add failures that the listener does not
// know of, and hold up the other messages.
func (l *listener) checkPause() {
	l.mu.Lock()
	defer l.mu.Unlock()
	pause, waited := min(firstPause<<min(l.failures-patientFailures, 8), longestPause), time.Since(l.failed)
	l.note("pauses", "%s: %s is back %v after failure %d", l.name, poisonBody, waited, l.failures)
	if l.judges(checkPaused, l.hasCopy || l.wasSkewed(l.began)) && waited < pause-stampError {
		l.wrong("early", "%s of %s is back %v after failure %d, and must wait %v", poisonBody, l.name, waited, l.failures, pause)
	}
	switch {
	case !l.judges(checkPassed, l.wasUnhealed(l.began) || l.wasSkewed(l.began)):
	case len(l.others) > 0:
		l.wrong("late", "%s of %s is back after failure %d, and %q have not passed", poisonBody, l.name, l.failures, names(l.others))
	case waited > pause+promptLimit:
		l.wrong("late", "%s of %s is back %v after failure %d, and must wait only %v", poisonBody, l.name, waited, l.failures, pause)
	}
}
