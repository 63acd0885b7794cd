package queue

import (
	"cmp"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/delay"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
)

// scheduledMessage is a message of the featureModel that a delayed exchange holds back.
type scheduledMessage struct {
	*featureMessage
	published, due int64
}

// startDelays binds the queue to the delayed exchange "later".
func (h *featureHistory) startDelays() {
	ctx, router := h.t.Context(), h.v.router
	h.check(router.Declare(ctx, exchange.Declaration{
		Namespace: "/", Name: "later", Type: exchange.Delayed, Durable: true, Arguments: table("x-delayed-type", "fanout"),
	}))
	h.check(router.Bind(ctx, exchange.Binding{Namespace: "/", Source: "later", Destination: "q"}))
	h.delays = delay.NewScheduler(delay.Options{Topics: h.topics, Router: router, Now: h.nowAndCopy, After: time.After, Logger: seed.Logger(h.t.Errorf)})
}

func (h *featureHistory) publishDelayed() {
	g := publish.WriteBatch{Gate: h.v}
	for range 1 + h.r.IntN(4) {
		x, p := h.newMessage()
		ms := 1 + h.r.IntN(3000)
		h.t.Log("delay", x.body, "by", ms)
		p.Flags, p.Headers = p.Flags|message.FlagHeaders, table("x-delay", ms)
		properties, err := p.AppendTo(nil)
		h.check(err)
		var to exchange.Route
		h.check(h.v.router.Route("/", &message.Published{Exchange: []byte("later"), Properties: properties, Body: []byte(x.body)}, &to))
		h.check(g.Add(to.Queues, &to.Message, h.m.now))
		h.m.scheduled = append(h.m.scheduled, scheduledMessage{x, h.m.now, h.m.now + int64(ms)})
	}
	h.check(g.Commit(h.t.Context(), h.store, logstore.Txn{}))
	slices.SortStableFunc(h.m.scheduled, func(a, b scheduledMessage) int { return cmp.Compare(a.due, b.due) })
}

// releaseDelayed expects the due messages to reach the queue as if they were published now.
func (h *featureHistory) releaseDelayed() {
	const tick = 10 // ms; a message is released after the tick in which it is due
	h.t.Log("release")
	h.check(h.delays.Release(h.t.Context()))
	for m := h.m; len(m.scheduled) > 0 && m.scheduled[0].due/tick < m.now/tick; m.scheduled = m.scheduled[1:] {
		x := m.scheduled[0]
		if x.deadline != never {
			x.deadline += m.now - x.published
		}
		h.order++
		x.order = h.order
		m.publish(x.featureMessage)
	}
}
