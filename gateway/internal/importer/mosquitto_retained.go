package importer

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/eclipse/paho.golang/paho"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

const (
	retainedPerCall, retainedBytes = 2000, 4 << 20
	// retainedCount is where Mosquitto tells how many retained messages it has, those of $SYS included.
	retainedCount = "$SYS/broker/retained messages/count"
	liftLimit     = "set max_queued_messages 0 in mosquitto.conf, reload Mosquitto, and import again"
)

// retainedCopy is one pass over the source's retained messages.
type retainedCopy struct {
	*Mosquitto
	read          int64 // messages outside $SYS
	system, total int64 // messages in $SYS, and the source's own count of all

	batch importapi.Retained
	bytes int
}

// run subscribes, and ends when the source has sent no retained message for a while. MQTT does not say
// which is the last.
func (c *retainedCopy) run(ctx context.Context) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	retained := make(chan *paho.Publish)
	lost := func(err error) { fail(fmt.Errorf("reading from %s: %w", c.Address, err)) }
	client, err := c.connect(ctx, func(p *paho.Publish) {
		if p.Retain { // messages that are published meanwhile come without the flag
			select {
			case retained <- p:
			case <-ctx.Done():
			}
		}
	}, lost)
	if err != nil {
		return fmt.Errorf("connecting to %s by MQTT 5: %w", c.Address, err)
	}
	defer func() {
		fail(nil)
		client.Disconnect(&paho.Disconnect{}) //nolint:errcheck // the session ends in any case
	}()
	subscribed := make(chan struct{})
	go func() {
		if err := c.subscribe(ctx, client); err != nil {
			lost(err)
		}
		close(subscribed)
	}()
	for pending, wait := subscribed, answerTimeout; ; {
		select {
		case p := <-retained:
			if err := c.add(ctx, p); err != nil {
				return err
			}
		case <-pending:
			pending, wait = nil, 2*quietTime
		case <-time.After(wait):
			if pending != nil { // a Mosquitto that drops packets drops its SUBACK too
				return fmt.Errorf("%s has stopped after %d retained messages; %s", c.Address, c.read, liftLimit)
			}
			if err := c.flush(ctx); err != nil {
				return err
			}
			c.compare()
			return context.Cause(ctx)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// subscribe asks for QoS 2, so that each message keeps its own. The answer to the last subscription
// comes behind the messages that the source could send at once.
func (c *retainedCopy) subscribe(ctx context.Context, client *paho.Client) error {
	for _, filter := range c.Filters {
		if _, err := client.Subscribe(ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: filter, QoS: 2}}}); err != nil {
			return fmt.Errorf("subscribing to %q: %w", filter, err)
		}
	}
	if ack, err := client.Subscribe(ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "$SYS/#"}}}); ack == nil {
		return err // a refusal only means that the counts cannot be compared
	}
	return nil
}

func (c *retainedCopy) add(ctx context.Context, p *paho.Publish) error {
	if strings.HasPrefix(p.Topic, "$SYS/") {
		if c.system++; p.Topic == retainedCount {
			c.total, _ = strconv.ParseInt(string(p.Payload), 10, 64) // without it there is no comparison
		}
		return nil
	}
	c.read++
	m := message.MQTT{Topic: []byte(p.Topic), Payload: p.Payload, QoS: p.QoS}
	if with := p.Properties; with != nil {
		m.CorrelationData, m.UTF8 = with.CorrelationData, with.PayloadFormat != nil && *with.PayloadFormat == 1
		if with.ContentType != "" {
			m.ContentType = []byte(with.ContentType)
		}
		if with.ResponseTopic != "" {
			m.ResponseTopic = []byte(with.ResponseTopic)
		}
		if m.Expires = with.MessageExpiry != nil; m.Expires {
			m.Expiry = *with.MessageExpiry
		}
		for _, u := range with.User {
			m.User, c.bytes = append(m.User, record.RecordHeader{Key: []byte(u.Key), Value: []byte(u.Value)}), c.bytes+len(u.Key)+len(u.Value)
		}
	}
	c.batch, c.bytes = append(c.batch, m), c.bytes+len(m.Topic)+len(m.Payload)+len(m.CorrelationData)
	if len(c.batch) < retainedPerCall && c.bytes < retainedBytes {
		return nil
	}
	return c.flush(ctx)
}

func (c *retainedCopy) flush(ctx context.Context) error {
	batch := c.batch
	if c.batch, c.bytes = nil, 0; c.DryRun || len(batch) == 0 {
		return nil
	}
	var answer struct{ Warnings []string }
	if err := c.persist(ctx, func() error { return c.post(ctx, c.Vhost, "retained", batch, &answer) }); err != nil {
		return err
	}
	c.warnAll(answer.Warnings)
	c.Done.Add(int64(len(batch) - len(answer.Warnings)))
	return nil
}

// compare warns if the source counts more retained messages than it has sent.
func (c *retainedCopy) compare() {
	if missing := c.total - c.system - c.read; missing > 0 && slices.Contains(c.Filters, "#") {
		c.warnOnce("the source counts %d more retained messages than it has sent. Unless they have expired, begin with $ "+
			"or are closed to its user, %s", missing, liftLimit)
	}
}
