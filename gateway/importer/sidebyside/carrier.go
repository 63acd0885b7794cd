package sidebyside

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/gateway/links/amqpclient"
	"github.com/polylog-broker/polylog/gateway/links/pump"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// carrier is the pump.Owner of one queue's pump, until that pump's goroutine has ended.
type carrier struct {
	s *session
	q *queue
	*pump.Pump
	traits
	from    where
	began   time.Time
	stop    context.CancelFunc // lets the pump store the messages that it holds, and exit
	dismiss func()             // like stop, but also makes the pump yield if it does not exit
	carried time.Time          // when the pump last took a message; vhost.mu guards it
}

// startPump starts a queue's pump. The caller holds vhost.mu.
func (s *session) startPump(q *queue) {
	ctx, stop := context.WithCancel(s.ctx)
	yielding, yield := context.WithCancel(context.Background())
	c := &carrier{s: s, q: q, traits: q.traits, from: q.flow.from, began: time.Now(), stop: stop}
	c.dismiss = sync.OnceFunc(func() {
		stop()
		time.AfterFunc(yieldAfter, yield)
	})
	p := &pump.Pump{Owner: c, Refused: q.refused, Yield: yielding, NoteMiss: c.noteMiss, From: pump.Queue{
		Name: q.name, IsQuorum: c.isQuorum, CountsReturns: c.isQuorum && c.from == there,
		DropsReturned: c.dropsReturned, KeepsConsumer: c.keepsConsumer() && !q.isFetched(), IsFetched: q.isFetched(),
	}}
	if c.from == here {
		p.To = &sourceQueue{s: s, q: q, noteBlocked: c.noteBlocked}
	} else {
		p.To = &nodeQueue{node: s.sides[here], q: q, isQuorum: c.isQuorum}
	}
	c.Pump, q.blocked, q.pump, s.pumping = p, q.pump, c, s.pumping+1
	s.pumps.Go(func() {
		err := p.Run(ctx, s.grace)
		stop()
		s.mu.Lock()
		defer s.mu.Unlock()
		blocked := q.blocked
		if q.blocked, s.pumping = nil, s.pumping-1; c == blocked {
			return
		}
		q.pump, q.refused = blocked, p.Refused
		if errtype.Is[fatal](err) { // a retry would only count toward the delivery limit
			q.retryAt = time.Now().Add(24 * time.Hour)
		} else if err != nil {
			q.retryAt = time.Now().Add(failedPause)
		}
	})
}

// isIdle reports whether the pump has been idle. The caller holds vhost.mu.
func (c *carrier) isIdle() bool {
	return time.Since(c.began) > lingerTime && time.Since(c.carried) > lingerTime
}

// keepsConsumer reports whether cancelling a consumer would activate another consumer, or might
// delete the queue.
func (c *carrier) keepsConsumer() bool { return c.isSingleActive || c.isAutoDelete }

func (c *carrier) Channel() (*amqpclient.Channel, error) { return c.s.locks[c.from].Sibling() }
func (c *carrier) IsGone(err error) bool                 { return isGone(err) }
func (c *carrier) NoteRefusal()                          { c.q.refusals.Add(1) }

// NoteTrouble records the queue's failure, unless a newer pump has already started.
func (c *carrier) NoteTrouble(err error) {
	c.s.mu.Lock()
	isCurrent := c.q.pump == c
	c.s.mu.Unlock()
	if isCurrent {
		c.s.noteTrouble(c.q, err)
	}
}

func (c *carrier) noteMiss() {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	c.q.demand.missed[c.from]++
}

// noteBlocked makes a blocked pump yield. Otherwise its deliveries would use up its connection's
// budget, and no other pump could finish.
func (c *carrier) noteBlocked() {
	c.NoteTrouble(amqpclient.ErrBlocked)
	if !c.From.KeepsConsumer {
		c.dismiss()
	}
}

func (c *carrier) NoteTaken() {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	c.carried = time.Now()
}

func (c *carrier) NoteStored(messages int) {
	c.q.crossed[c.from.other()].Add(int64(messages))
	c.s.Crossed.Add(int64(messages))
}

// NoteConsumer records, for the consumer counts, whether the pump is a consumer and whether that is
// changing.
func (c *carrier) NoteConsumer(consumes, isChanging bool) {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	o := &c.q.own[c.from]
	if o.consumes, o.isChanging = consumes, isChanging; consumes {
		o.settle(time.Now())
	} else {
		o.settle(time.Now().Add(settleTime))
	}
}

// noteTrouble records why a queue's messages are waiting. nil means that they move again.
func (s *session) noteTrouble(q *queue, err error) {
	s.mu.Lock()
	q.trouble = ""
	warns := err != nil && time.Since(q.warned) > warnEvery
	if err != nil {
		q.trouble = fmt.Sprintf("%.500s", err)
	}
	if warns {
		q.warned = time.Now()
	}
	s.mu.Unlock()
	if warns {
		s.Warn(fmt.Sprintf("the messages of %s wait: %v", importapi.Object("queue", q.name, s.name), err))
	}
}

// Prepare rewrites each request's reply-to so that the reply comes back from the other broker. It
// also mirrors the bindings that the reply may need.
func (c *carrier) Prepare(batch []*pump.Delivery) error {
	if batch[len(batch)-1].IsPrepared || c.q.isRelay() { // a topic records messages unchanged
		return nil
	}
	mayLook := true
	var replyTos []string
	for _, m := range batch {
		var properties message.Properties
		isNew := !m.IsPrepared && properties.Parse(m.Properties) == nil
		if isNew && MayRepeatCC(&properties) && !c.q.hasWarnedOfCC.Swap(true) {
			c.s.Warn(importapi.Object("queue", c.q.name, c.s.name) + " " + CCWarning)
		}
		if isNew && len(properties.ReplyTo) > 0 {
			name, err := c.s.replyAddress(c.s.ctx, c.from, string(properties.ReplyTo), &mayLook)
			if err != nil {
				return declined{err}
			}
			if len(replyTos) == 0 || replyTos[len(replyTos)-1] != string(properties.ReplyTo) {
				replyTos = append(replyTos, string(properties.ReplyTo))
				c.s.noteNamed(string(properties.ReplyTo), c.from)
			}
			if name != string(properties.ReplyTo) {
				properties.ReplyTo = []byte(name)
				if m.Properties, err = properties.AppendTo(nil); err != nil {
					return fatal{Err: err}
				}
			}
		}
		m.IsPrepared = true
	}
	if mayLook { // otherwise a poll has started since this batch arrived
		c.awaitBindings(batch, replyTos)
	}
	return nil
}
