package sidebyside

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/polylog-broker/polylog/gateway/links/amqpclient"
	"github.com/polylog-broker/polylog/gateway/links/pump"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/logstore"
)

// Relays keep their bindings until the last step of a migration. An attempt to finish can fail
// because the source still has publishers, and the topics must then miss none of their messages.

// removeRelays unbinds, drains and deletes all relays. No importer may be running.
func (v *vhost) removeRelays(ctx context.Context) error {
	source := v.sides[there]
	listed, err := v.view(ctx, there)
	if err != nil {
		return err
	}
	if err := v.checkRelaysAvailable(listed); err != nil {
		return err
	}
	for _, b := range listed.ofRelays {
		if err := source.unbind(ctx, b); err != nil {
			return fmt.Errorf("unbinding %s: %w", v.queueObject(b.Destination), err)
		}
	}
	names, err := v.drainRelays(ctx)
	if err != nil {
		return err
	}
	v.mu.Lock()
	for _, q := range v.relays { // for the final summary
		q.counts[there] = count{}
	}
	v.mu.Unlock()
	return source.removeAll(ctx, "queues", names)
}

// drainRelays forwards the present backlog of all relays, and returns their names.
func (v *vhost) drainRelays(ctx context.Context) (names []string, err error) {
	source, err := v.view(ctx, there)
	if err != nil {
		return nil, err
	}
	for name, c := range source.classes {
		if c == relay {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil, nil
	}
	conn, err := v.consuming[there].Open(ctx, v.name)
	if err != nil {
		return nil, err
	}
	defer conn.Drop()
	defer conn.Close() // the pumps have closed their own channels
	c := counter{conn: conn}
	defer c.close()
	counts, err := c.count(names)
	if err != nil {
		return nil, err
	}
	// A relay without a leader seems empty, so this check follows the count.
	after, err := v.view(ctx, there)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(v.checkRelaysAvailable(source), v.checkRelaysAvailable(after)); err != nil {
		return nil, err
	}
	errs := make([]error, len(names))
	logstore.InParallel(nil, changesAtOnce, len(names), func(i int) {
		if err := v.drainRelay(ctx, conn, source.queues[names[i]], counts[i]); err != nil {
			errs[i] = fmt.Errorf("forwarding %s to its topic: %w", v.queueObject(names[i]), err)
		}
	})
	return names, cmp.Or(errs...)
}

func (v *vhost) checkRelaysAvailable(source *view) error {
	for name, c := range source.classes {
		if why := cmp.Or(source.outage(name), source.nodes.Split()); c == relay && why != "" {
			return fmt.Errorf("forwarding %s to its topic: %s", v.queueObject(name), why)
		}
	}
	return nil
}

func (v *vhost) drainRelay(ctx context.Context, conn *amqpclient.Channel, listed *importapi.Queue, n count) error {
	switch {
	case !n.exists:
		return errors.New("the source cannot reach the queue; start its node")
	case n.consumers > 0:
		return errors.New("the queue has a consumer; stop that client")
	case n.ready == 0, v.isTopicDeleted(ctx, listed.Name):
		return nil
	}
	q, isQuorum := &queue{name: listed.Name}, listed.Type == "quorum"
	q.topic, _ = topicOfRelay(q.name)
	grace, abort := context.WithCancel(ctx)
	defer abort()
	running, stop := context.WithCancel(grace)
	defer stop()
	d := &drainer{conn: conn, left: n.ready, stop: stop, stalled: time.AfterFunc(callTimeout, abort)}
	defer d.stalled.Stop()
	p := &pump.Pump{
		Owner: d, From: pump.Queue{Name: q.name, IsQuorum: isQuorum, IsFetched: true},
		To: &nodeQueue{node: v.sides[here], q: q, isQuorum: isQuorum}, NoteMiss: func() {},
	}
	if err := p.Run(running, grace); grace.Err() == nil {
		return err
	}
	return cmp.Or(context.Cause(ctx), d.trouble, errors.New("a broker does not respond"))
}

// drainer is the pump.Owner for one relay's backlog. It stops the pump after that many messages,
// because publishers could keep the relay from ever being empty.
type drainer struct {
	conn    *amqpclient.Channel
	left    int64
	stop    func()
	stalled *time.Timer // aborts a pump that makes no progress
	trouble error
}

func (d *drainer) NoteStored(messages int) {
	if messages > 0 {
		d.stalled.Reset(callTimeout)
	}
	if d.left -= int64(messages); d.left <= 0 {
		d.stop()
	}
}

func (d *drainer) Channel() (*amqpclient.Channel, error) { return d.conn.Sibling() }
func (d *drainer) NoteTrouble(err error)                 { d.trouble = err }
func (d *drainer) Prepare([]*pump.Delivery) error        { return nil }
func (d *drainer) IsGone(error) bool                     { return false }
func (d *drainer) NoteConsumer(_, _ bool)                {}
func (d *drainer) NoteTaken()                            {}
func (d *drainer) NoteRefusal()                          {}
