package topicapi

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/internal/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/stream"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// tailWait is how long a call waits for a message. It is short, because a stop waits for the call.
const tailWait = time.Second

// Tailed is the answer to tail. The node keeps nothing between two calls.
type Tailed struct {
	Messages []Message `json:"messages"`
	Removed  int64     `json:"removed"` // records that left the log before they could be read
	Next     string    `json:"next"`    // the parameter next of the following call
}

// Message is a record as an AMQP consumer would get it, with its Kafka key.
type Message struct {
	httpcall.Message
	Key         *string `json:"key"`
	KeyEncoding string  `json:"key_encoding,omitempty"`
}

func tail(p *httpcall.Parameters) topicAction {
	from, page := cmp.Or(p.Text("next"), p.Text("from")), p.Page(1000)
	return func(c *call, t *topic.Topic) (any, error) {
		if t.Owner != "" {
			return nil, httpcall.Refuse(http.StatusForbidden, "'%s' is an exclusive queue", t.Name)
		}
		if t.Internal && slices.ContainsFunc(c.Table.Vhosts(), func(v access.Vhost) bool { return !c.by.MayEnter(v.Name) }) {
			return nil, httpcall.Refuse(http.StatusForbidden, "'%s' has records of vhosts that the user may not enter", t.Name)
		}
		offsets, err := c.startOfTail(t, from)
		if err != nil {
			return nil, err
		}
		tl := tailing{Tailed: Tailed{Messages: []Message{}}, topic: t, page: page, offsets: offsets}
		if err := tl.read(c); err != nil {
			return nil, err
		}
		texts := make([]string, len(offsets))
		for i, offset := range offsets {
			texts[i] = strconv.FormatInt(offset, 10)
		}
		tl.Next = strings.Join(texts, ",")
		return tl.Tailed, nil
	}
}

// startOfTail returns an offset for each partition. A partition that from does not name is new, and
// is read whole.
func (c *call) startOfTail(t *topic.Topic, from string) ([]int64, error) {
	offsets, given := make([]int64, len(t.Shards)), strings.Split(from, ",")
	for i, sh := range t.Shards {
		first, next, err := c.store.Bounds(sh)
		switch {
		case err != nil:
			return nil, err
		case from == "" || from == "latest":
			offsets[i] = next
		case from == "earliest" || i >= len(given):
			offsets[i] = first
		default:
			if offsets[i], err = strconv.ParseInt(given[i], 10, 64); err != nil || offsets[i] < 0 {
				return nil, httpcall.Refuse(http.StatusBadRequest,
					"'from' must be earliest, latest, or an offset for each partition with commas between")
			}
			offsets[i] = min(offsets[i], next)
		}
	}
	return offsets, nil
}

// tailing collects one answer.
type tailing struct {
	Tailed
	topic   *topic.Topic
	page    *httpcall.Page
	offsets []int64 // for each partition, the first that was not shown
}

// read returns when it has messages and no more are there, or when tailWait is over.
func (tl *tailing) read(c *call) error {
	ctx, cancel := context.WithTimeout(c.ctx, tailWait)
	defer cancel()
	grown := make(chan struct{}, 1)
	for _, sh := range tl.topic.Shards {
		defer c.store.NotifyGrowth(sh, grown)()
	}
	r, err := stream.Open(ctx, c.store, tl.topic, stream.StartAt(tl.offsets), stream.Filter{})
	if err != nil {
		return err
	}
	defer r.Rest()
	for ctx.Err() == nil && !tl.page.Full() {
		messages, atEnd, err := r.Peek(ctx)
		if err != nil && !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		if err := tl.add(messages); err != nil {
			return err
		}
		if r.Advance(len(messages)); !atEnd {
			continue
		}
		if err := tl.passRemoved(c); err != nil || len(tl.Messages) > 0 {
			return err
		}
		r.Pause()
		select {
		case <-grown:
		case <-ctx.Done():
		}
	}
	return nil
}

func (tl *tailing) add(messages []stream.Message) error {
	for _, m := range messages {
		if tl.page.Full() {
			break
		}
		origin := message.Origin{Topic: tl.topic.Name, Partition: m.Partition, Offset: m.Offset}
		described, err := tl.page.Describe(m.Record, m.Timestamp, origin)
		if err != nil {
			return err
		}
		shown := Message{Message: described}
		if m.Record.Key != nil {
			shown.Key = new("")
			*shown.Key, shown.KeyEncoding = tl.page.Beginning(m.Record.Key)
		}
		tl.Messages = append(tl.Messages, shown)
		tl.Removed += m.Offset - tl.offsets[m.Partition]
		tl.offsets[m.Partition] = m.Offset + 1
	}
	return nil
}

// passRemoved counts the removed records at the end of the partitions, which no message follows.
func (tl *tailing) passRemoved(c *call) error {
	for i, sh := range tl.topic.Shards {
		next, err := c.store.NextLive(sh, tl.offsets[i])
		if err != nil {
			return err
		}
		if next > tl.offsets[i] {
			tl.Removed += next - tl.offsets[i]
			tl.offsets[i] = next
		}
	}
	return nil
}
