package polylog

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/epoch"
	"github.com/polylog-broker/polylog/viewlayer/stream"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// tailWait is how long a call waits for a message. It is short, as a shutdown waits too.
const tailWait = time.Second

// Tailed is the response of tail. The node keeps no state between calls.
type Tailed struct {
	Messages []KeyedMessage `json:"messages"`
	Removed  int64          `json:"removed"` // records that were deleted before they could be read
	Next     string         `json:"next"`    // the value of the parameter "next" for the following call
}

func tail(p *httpcall.Parameters) topicAction {
	from, page := cmp.Or(p.Text("next"), p.Text("from")), readPage(p, 1000)
	return func(c *call, t *topic.Topic) (any, error) {
		offsets, err := c.parseOffsets(t.Shards, "from", from)
		if err != nil {
			return nil, err
		}
		tl := tailing{Tailed: Tailed{Messages: []KeyedMessage{}}, topic: t, page: page, offsets: offsets}
		if err := tl.read(c); err != nil {
			return nil, err
		}
		// The permission may have been revoked while the call waited.
		if err := c.Principal.Allow(access.Read, access.Topic(t)); err != nil {
			return nil, err
		}
		tl.Next = formatOffsets(offsets)
		return tl.Tailed, nil
	}
}

func formatOffsets(offsets []int64) string {
	texts := make([]string, len(offsets))
	for i, offset := range offsets {
		texts[i] = strconv.FormatInt(offset, 10)
	}
	return strings.Join(texts, ",")
}

// parseOffsets returns an offset for each partition. A partition that the parameter does not name
// is new, and gets its first offset.
func (c *call) parseOffsets(shards []logstore.Shard, parameter, from string) ([]int64, error) {
	offsets, given := make([]int64, len(shards)), strings.Split(from, ",")
	for i, sh := range shards {
		first, next, err := c.Store.Bounds(sh)
		switch {
		case err != nil:
			return nil, err
		case from == "" || from == "latest":
			offsets[i] = next
		case from == "earliest" || i >= len(given):
			offsets[i] = first
		default:
			if offsets[i], err = strconv.ParseInt(given[i], 10, 64); err != nil || offsets[i] < 0 {
				return nil, api.BadRequest("'%s' must be earliest, latest, or comma-separated offsets, one for each partition", parameter)
			}
			offsets[i] = min(offsets[i], next)
		}
	}
	return offsets, nil
}

type tailing struct {
	Tailed
	topic   *topic.Topic
	page    *messagePage
	offsets []int64 // the next offset to show in each partition
}

// read returns once it has read all available messages, or after tailWait if there are none.
func (tl *tailing) read(c *call) error {
	ctx, cancel := context.WithTimeout(c.Ctx, tailWait)
	defer cancel()
	grown := make(chan struct{}, 1)
	for _, sh := range tl.topic.Shards {
		defer c.Store.NotifyGrowth(sh, grown)()
	}
	r, err := stream.Open(ctx, c.Store, tl.topic, stream.StartAt(tl.offsets), stream.Filter{})
	if err != nil {
		return err
	}
	defer r.Rest()
	for ctx.Err() == nil && !tl.page.Full() {
		messages, atEnd, err := r.Peek(ctx)
		if notYet, is := errors.AsType[*logstore.NotYetError](err); is {
			err = notYet.Wait(ctx)
		}
		if err != nil && !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		if err := tl.add(c, messages); err != nil {
			return err
		}
		r.Advance(len(messages))
		if !atEnd {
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

func (tl *tailing) add(c *call, messages []stream.Message) error {
	for _, m := range messages {
		if tl.page.Full() {
			break
		}
		shown, err := c.describeMessage(tl.page, tl.topic, &m)
		if err != nil {
			return err
		}
		// Skipped offsets that are still in the log are not messages. They are transaction markers and
		// aborted records.
		from, sh := tl.offsets[m.Partition], tl.topic.Shards[m.Partition]
		hidden, err := c.Store.LiveBetween(sh, from, m.Offset)
		if err != nil {
			return err
		}
		tl.Messages = append(tl.Messages, shown)
		tl.Removed += m.Offset - from - hidden - epoch.Skipped(c.Store, sh, from, m.Offset)
		tl.offsets[m.Partition] = m.Offset + 1
	}
	return nil
}

// passRemoved counts the deleted records at the end of each partition, after its last message.
func (tl *tailing) passRemoved(c *call) error {
	for i, sh := range tl.topic.Shards {
		next, err := c.Store.NextLive(sh, tl.offsets[i])
		if err != nil {
			return err
		}
		if next > tl.offsets[i] {
			tl.Removed += next - tl.offsets[i] - epoch.Skipped(c.Store, sh, tl.offsets[i], next)
			tl.offsets[i] = next
		}
	}
	return nil
}
