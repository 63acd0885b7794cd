package polylog

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/delay"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

type DelayedList struct {
	Messages []Delayed `json:"messages"` // the soonest first
	More     bool      `json:"more"`     // more messages are waiting, or the call reached its limit
}

// Delayed is a message that waits for the end of its x-delay. It has no offset yet.
type Delayed struct {
	Due    int64  `json:"due_ms"`
	HeldBy string `json:"held_by,omitempty"` // the exchange of an AMQP message
	Topic  string `json:"topic,omitempty"`   // the topic of a Kafka record

	Exchange     string         `json:"exchange"`
	RoutingKey   string         `json:"routing_key"`
	Properties   map[string]any `json:"properties"`
	Body         string         `json:"body"`
	BodyEncoding string         `json:"body_encoding"`
	BodyBytes    int            `json:"body_bytes"`

	bytes int // the size that the message adds to the response
}

// delayedList collects the messages due soonest. The buckets return them roughly in order.
type delayedList struct {
	DelayedList
	count, bytes int
}

func listDelayed(p *httpcall.Parameters) action {
	bound, from := readBound(p), p.Number("from_ms", 0, math.MaxInt64, 0)
	count, bodyMax := readCount(p, 50), readBytes(p, 1024)
	return func(c *call) (any, error) {
		l := delayedList{DelayedList: DelayedList{Messages: []Delayed{}}, count: count}
		var undescribed error
		err := delay.EachWaiting(c.Topics, from, func(w *delay.Waiting) bool {
			if l.More && w.Floor >= l.lastDue() {
				return false
			}
			if w.Namespace == c.Vhost && w.Due >= from && (!l.More || w.Due < l.lastDue()) && c.mayRead(w) {
				undescribed = l.add(w, bodyMax)
			}
			goOn := bound.spend(w.Bytes)
			l.More = l.More || !goOn
			return goOn && undescribed == nil
		})
		return l.DelayedList, cmp.Or(err, undescribed)
	}
}

// purgeDelayed frees the storage of a deleted exchange. Its messages otherwise wait until they are
// due, because the exchange may be declared again.
func (c *call) purgeDelayed() (any, error) {
	name := c.ExchangeName("exchange")
	n, err := delay.PurgeExchange(c.Ctx, c.Topics, c.Router, c.Vhost, name)
	if errors.Is(err, logstore.ErrConflict) {
		err = api.BadRequest("cannot purge the delayed messages of exchange '%s' while it exists; delete it first", name)
	}
	return map[string]int64{"dropped": n}, after(n, "dropped", err)
}

// mayRead checks the permissions that the caller would need to consume the message once it is due.
func (c *call) mayRead(w *delay.Waiting) bool {
	if w.Topic != nil {
		return c.Principal.May(access.Read, access.Topic(w.Topic))
	}
	return c.Principal.May(access.Read, access.Exchange(w.Exchange)) && c.Principal.MayUseKey(access.Read, w.Exchange, w.RoutingKey)
}

func (l *delayedList) lastDue() int64 { return l.Messages[len(l.Messages)-1].Due }

// add inserts a message, and removes the latest ones that do not fit in the response.
func (l *delayedList) add(w *delay.Waiting, bodyMax int) error {
	rec, err := w.Record()
	if err != nil {
		return err
	}
	var origin message.Origin
	if w.Topic != nil {
		origin.Topic = w.Topic.Name
	}
	page := newPage(1, bodyMax)
	m, err := page.Describe(rec, w.Due, origin)
	d := Delayed{w.Due, w.Exchange, origin.Topic, m.Exchange, m.RoutingKey, m.Properties, m.Body, m.BodyEncoding, m.BodyBytes, page.Shown()}
	at, _ := slices.BinarySearchFunc(l.Messages, d.Due+1, func(d Delayed, due int64) int { return cmp.Compare(d.Due, due) })
	l.Messages, l.bytes = slices.Insert(l.Messages, at, d), l.bytes+d.bytes
	for last := len(l.Messages) - 1; last >= l.count || last > 0 && l.bytes > shownBytesMax; last-- {
		l.bytes, l.More = l.bytes-l.Messages[last].bytes, true
		l.Messages = slices.Delete(l.Messages, last, last+1)
	}
	return err
}
