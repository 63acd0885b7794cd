package polylog

import (
	"bytes"
	"cmp"
	"math"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/gateway/internal/httpcall"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/stream"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

type Searched struct {
	Messages []*Found `json:"messages"`
	Scanned
}

// wanted holds the search criteria. An empty field matches every message.
type wanted struct {
	key            string
	text           []byte // in lower case
	origin, reason string
}

func search(p *httpcall.Parameters) topicAction {
	s, page := readScan(p), readPage(p, 50)
	s.backward = p.Choice("direction", "forward", "backward") == "backward"
	s.state = queue.State(p.Choice("state",
		string(queue.StateReady), string(queue.StateHeld), string(queue.StateDelayed), string(queue.StateSettled)))
	s.start = readStart(p, s.backward)
	w := wanted{key: p.Text("key"), text: []byte(p.Text("text")), origin: p.Text("origin"), reason: p.Text("reason")}
	if !utf8.Valid(w.text) {
		p.Refuse("text", "must be UTF-8")
	}
	w.text = bytes.ToLower(w.text)
	return func(c *call, t *topic.Topic) (any, error) {
		b, err := c.browse(t)
		if err != nil {
			return nil, err
		}
		answer := Searched{Messages: []*Found{}}
		var undescribed error
		answer.Scanned, err = s.merged(b, func(m *stream.Message) bool { return w.matches(b, m) }, func(m *stream.Message) {
			var f *Found
			f, undescribed = b.describe(page, m)
			answer.Messages = append(answer.Messages, f)
		}, func() bool { return undescribed == nil && !page.Full() })
		if err := cmp.Or(err, undescribed); err != nil {
			return nil, err
		}
		return answer, b.addRetries(answer.Messages...)
	}
}

// readStart reads the parameters offset and time. A search in either direction includes them.
func readStart(p *httpcall.Parameters, backward bool) target {
	offsetText, timeText := p.Text("offset"), p.Text("time")
	var beyond int64
	if backward {
		beyond = 1
	}
	switch {
	case offsetText != "" && timeText != "":
		p.Refuse("offset", "and 'time' are mutually exclusive")
	case offsetText != "":
		offset, ok := parseOffset(offsetText)
		if !ok {
			p.Refuse("offset", "must be earliest, latest or an offset")
		}
		return atOffset(min(offset, math.MaxInt64-1) + beyond)
	case timeText != "":
		millis, ok := parseTime(timeText)
		if !ok {
			p.Refuse("time", "must be Unix milliseconds, or a time such as 2026-01-31T08:00:00Z")
		}
		return atTime(millis + beyond)
	}
	return nil
}

func (w *wanted) matches(b *browser, m *stream.Message) bool {
	if w.key != "" && w.key != string(m.Record.Key) || len(w.text) > 0 && !hasText(m.Record, w.text) {
		return false
	}
	if w.origin == "" && w.reason == "" {
		return true
	}
	death := deathOf(&b.converter, b.topic, m)
	return death != nil && death.Matches(w.origin, w.reason)
}

// hasText searches the body, the key and the header values for a text, ignoring case.
func hasText(rec record.Record, lower []byte) bool {
	has := func(b []byte) bool { return bytes.Contains(bytes.ToLower(b), lower) }
	for it := rec.Headers(); it.Next(); {
		if has(it.Header().Value) {
			return true
		}
	}
	return has(rec.Key) || has(rec.Value)
}
