package mosquitto

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/eclipse/paho.golang/paho"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

const retainedPerCall, retainedBytes = 2000, 4 << 20

// retainedCopy is one pass over the source's retained messages.
type retainedCopy struct {
	*Mosquitto
	read int64
	// atSource has the hashes of the topics that were read.
	atSource map[uint64]bool
	seed     maphash.Seed

	batch importapi.Retained
	bytes int
}

func (c *retainedCopy) run(ctx context.Context) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	lost := func(err error) { fail(c.failedReading(err)) }
	counts, err := c.followCounts(ctx, lost)
	if err != nil {
		return err
	}
	defer disconnect(counts.client)
	retained := make(chan *paho.Publish)
	client, err := c.connect(ctx, func(p *paho.Publish) {
		// Messages that are published during the copy arrive without the retain flag.
		if p.Retain && !strings.HasPrefix(p.Topic, "$SYS/") {
			select {
			case retained <- p:
			case <-ctx.Done():
			}
		}
	}, lost)
	if err != nil {
		return err
	}
	defer func() {
		fail(nil)
		disconnect(client)
	}()
	// MQTT does not say which retained message is the last. A pause may also be caused by the network,
	// so the copy ends only when the source has answered a request without sending any message before
	// or after it.
	for request, before := c.subscribe, int64(-1); err == nil && c.read > before; request = askAnything {
		before = c.read
		answered := make(chan error, 1)
		go func() { answered <- request(ctx, client) }()
		err = c.receive(ctx, retained, answered)
	}
	if err == nil {
		err = c.flush(ctx)
	}
	if err == nil {
		err = c.checkComplete(ctx, counts, c.read)
	}
	if err == nil {
		c.leaveSessions(counts)
		err = c.warnOfCleared(ctx)
	}
	return cmp.Or(context.Cause(ctx), err)
}

// warnOfCleared warns of local retained messages that match a filter but are not at the source.
func (c *retainedCopy) warnOfCleared(ctx context.Context) error {
	var cleared []string
	for _, filter := range c.Filters {
		var here []struct{ Name string }
		err := c.Get(ctx, "/api/polylog/retained/"+url.PathEscape(c.Vhost)+"?columns=name&filter="+url.QueryEscape(filter), &here)
		if errtype.Is[*importer.StatusError](err) {
			c.WarnOnce("the retained messages that were cleared at the source are not known: %v", err)
		} else if err != nil {
			return err
		}
		for _, m := range here {
			if !c.atSource[maphash.String(c.seed, m.Name)] && !strings.HasPrefix(m.Name, "$SYS/") {
				cleared = append(cleared, fmt.Sprintf("%.200q", m.Name))
			}
		}
	}
	c.WarnOfOnlyHere("retained messages", cleared)
	return nil
}

func (c *retainedCopy) failedReading(err error) error {
	return fmt.Errorf("reading from %s: %w; the same command starts again", c.Address, err)
}

// receive adds messages until a request is answered, and the source has been quiet for a while.
func (c *retainedCopy) receive(ctx context.Context, retained <-chan *paho.Publish, answered <-chan error) error {
	for wait := importer.AnswerTimeout; ; {
		select {
		case p := <-retained:
			if err := c.add(ctx, p); err != nil {
				return err
			}
		case err := <-answered:
			if err != nil {
				return c.failedReading(err)
			}
			wait = importer.QuietTime
		case <-time.After(wait):
			if wait == importer.AnswerTimeout { // a Mosquitto that drops packets drops its responses too
				return fmt.Errorf("the import is incomplete: %s has stopped after %d retained messages; %s", c.Address, c.read, liftLimit)
			}
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// subscribe asks for QoS 2, so that each message keeps its QoS.
func (c *retainedCopy) subscribe(ctx context.Context, client *paho.Client) error {
	for _, filter := range c.Filters {
		if _, err := client.Subscribe(ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: filter, QoS: 2}}}); err != nil {
			return fmt.Errorf("subscribing to %q: %w", filter, err)
		}
	}
	return askAnything(ctx, client) // the response follows the messages that the source sends immediately
}

// askAnything makes a round trip that changes nothing.
func askAnything(ctx context.Context, client *paho.Client) error {
	if ack, err := client.Unsubscribe(ctx, &paho.Unsubscribe{Topics: []string{"polylog/no subscription"}}); ack == nil {
		return err
	}
	return nil
}

func (c *retainedCopy) add(ctx context.Context, p *paho.Publish) error {
	c.read++
	c.warnIfClosed(p.Topic)
	c.atSource[maphash.String(c.seed, p.Topic)] = true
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
	if len(m.Payload) >= retainedBytes { // send a large message on its own, so that a rejection affects only that message
		err := c.store(ctx, importapi.Retained{m})
		if importer.HasStatus(err, http.StatusBadRequest) || importer.HasStatus(err, http.StatusRequestEntityTooLarge) {
			c.Leave(importapi.RetainedObject(string(m.Topic)), err)
			return nil
		}
		return err
	}
	c.batch, c.bytes = append(c.batch, m), c.bytes+len(m.Topic)+len(m.Payload)+len(m.CorrelationData)+len(m.ContentType)+len(m.ResponseTopic)
	if len(c.batch) < retainedPerCall && c.bytes < retainedBytes {
		return nil
	}
	return c.flush(ctx)
}

func (c *retainedCopy) flush(ctx context.Context) error {
	batch := c.batch
	c.batch, c.bytes = nil, 0
	return c.store(ctx, batch)
}

func (c *retainedCopy) store(ctx context.Context, batch importapi.Retained) error {
	if c.DryRun || len(batch) == 0 {
		return nil
	}
	var answer importapi.RetainedStored
	if err := c.Persist(ctx, func() error { return c.Post(ctx, c.Vhost, "retained", batch, &answer) }); err != nil {
		return err
	}
	for _, left := range answer.Left {
		c.Leave(left.Object, errors.New(left.Reason))
	}
	c.Done.Add(int64(len(batch) - len(answer.Left)))
	return nil
}
