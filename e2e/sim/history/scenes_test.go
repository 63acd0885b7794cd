package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// The flows are declared before their clients come, so the broker never has to make a queue for a
// link, or to decide what a name means. A scene is a small application that begins on a new name
// while the faults go on. It keeps an account of its own, and hurts no node.
type scene struct {
	*world
	name string
}

// foreign is the body of a message that no scene counts.
const foreign = "foreign"

const sceneEvery = 4

// addScenes begins each scene shortly before another step, so that a fault meets it at work.
func (d *drawer) addScenes() {
	others := d.all(names(faults)...)
	for _, name := range names(faults) {
		if f := faults[name]; f.scene != nil && !f.imports && !f.noAck && d.IntN(cmp.Or(f.every, sceneEvery)) == 0 {
			d.addScene(name, others)
		}
	}
	d.sort()
}

func (d *drawer) addScene(name string, others script) {
	d.addFault(name, max(0, pick(d.Rand, others...).at-between(d.Rand, 0, 2*time.Second)))
}

func (w *world) playScene(s step) {
	w.mu.Lock()
	w.scenes++
	name := fmt.Sprint(s.verb, "-", w.scenes)
	w.mu.Unlock()
	w.note("scenes", "SCENE %s begins", name)
	faults[s.verb].scene(scene{w, name}, s.hold)
	w.note("", "SCENE %s is over", name)
}

// newClient returns a client with a sound link. Only the caller's goroutine may use it.
func (s scene) newClient() *client {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.operator(context.Background()).client
}

// retry lets a client visit any nodes until it succeeds, however long the faults last.
func (s scene) retry(rule, what string, c *client, do func(*visit) error) {
	s.await(rule, s.script.longest()+2*patience, s.name+": "+what, func() error {
		err := within(time.Minute, func(ctx context.Context) error { return do(c.newVisit(ctx)) })
		s.note("", "%s: %s: %v", s.name, what, err)
		return err
	})
}

// tryOnce is for a visit that cannot be repeated. It breaks a rule if it fails without a fault.
func (s scene) tryOnce(rule string, c check, what string, do func(*visit) error) {
	began := time.Now()
	err := within(4*promptLimit, func(ctx context.Context) error { return do(s.newClient().newVisit(ctx)) })
	s.note("", "%s: %s: %v", s.name, what, err)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.judges(c, err != nil && s.wasUnhealed(began)) && err != nil {
		s.wrong(rule, "%s: %s: %v", s.name, what, err)
	}
}

// remove deletes a queue when the faults are over. Its requeued messages would keep their claims.
func (s scene) remove(queue string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastChecks = append(s.lastChecks, func() { s.repeat("topic delete "+queue, "no topic or queue") })
}

// produceForeign has Kafka make a topic. An import with -back turns auto-creation off, and the
// scene then continues without that topic.
func produceForeign(v *visit, topic string) error {
	err := v.withKafka(func(c *kgo.Client) error {
		return produceOne(v.ctx, c, &kgo.Record{Topic: topic, Value: []byte(foreign)})
	}, kgo.AllowAutoTopicCreation())
	if errors.Is(err, kerr.UnknownTopicOrPartition) && v.script.has("back") {
		return nil
	}
	return err
}

func produceOne(ctx context.Context, c *kgo.Client, r *kgo.Record) error {
	answer := make(chan error, 1) // a record in flight outlasts its context
	c.Produce(ctx, r, func(_ *kgo.Record, err error) { answer <- err })
	select {
	case err := <-answer:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// plainSender sends to a scene's name without saying what that is. It keeps its link as long as it
// can, so the link may be older than the name's other users.
type plainSender struct {
	scene
	client *client
	link   *amqp10.Sender
	hangUp context.CancelFunc
}

func (s scene) newSender() *plainSender {
	return &plainSender{scene: s, client: s.newClient(), hangUp: func() {}}
}

// send returns when a message is accepted. Each attempt may have stored it.
func (p *plainSender) send(body string) (attempts int) {
	p.retry("stuck", body+" is accepted", p.client, func(v *visit) error {
		attempts++
		err := p.sendOnce(v, body)
		if err != nil {
			p.hangUp()
			p.link = nil
		}
		return err
	})
	return attempts
}

func (p *plainSender) sendOnce(v *visit, body string) error {
	ctx := v.ctx
	if p.link == nil {
		v.ctx, p.hangUp = context.WithCancel(context.Background())
		defer context.AfterFunc(ctx, p.hangUp)()
		session, err := v.session10()
		if err != nil {
			return err
		}
		// Quarkus sends on a link without an address.
		if p.link, err = session.NewSender(ctx, pick(v.rand, "", p.name), nil); err != nil {
			return err
		}
	}
	out := amqp10.NewMessage([]byte(body))
	out.Header, out.Properties = &amqp10.MessageHeader{Durable: true}, &amqp10.MessageProperties{To: &p.name}
	receipt, err := p.link.SendWithReceipt(ctx, out, nil)
	if err != nil {
		return err
	}
	outcome, err := receipt.Wait(ctx)
	if _, isAccepted := outcome.(*amqp10.StateAccepted); err == nil && !isAccepted {
		return fmt.Errorf("its outcome is %#v", outcome)
	}
	return err
}

// source is a way to receive from a plain name.
type source struct {
	capability string // "" says nothing of the name
	subscribes bool
}

// attach returns a receiver without credit, whose outcomes are on disk when they are answered.
func (s source) attach(v *visit, name string) (*amqp10.Receiver, error) {
	session, err := v.session10()
	if err != nil {
		return nil, err
	}
	options := amqp10.ReceiverOptions{Name: "s", Credit: -1, SettlementMode: amqp10.ReceiverSettleModeSecond.Ptr()}
	if s.capability != "" {
		options.SourceCapabilities = []string{s.capability}
	}
	if s.subscribes {
		options.SourceDurability = amqp10.DurabilityUnsettledState
	}
	return session.NewReceiver(v.ctx, name, &options)
}

// subscriptionOf returns the queue of a client whose source subscribes.
func subscriptionOf(c *client) string { return "jms.client." + c.name + ".s" }

// receiveOne gives a receiver one credit, and returns its message.
func receiveOne(ctx context.Context, link *amqp10.Receiver) (*amqp10.Message, error) {
	if err := link.IssueCredit(1); err != nil {
		return nil, err
	}
	return link.Receive(ctx, nil)
}
