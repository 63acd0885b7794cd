package polylog

import (
	"bytes"
	"cmp"
	"math"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/stream"
	"github.com/polylog-broker/polylog/viewlayer/topic"
	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

type Searched struct {
	Messages []*Found `json:"messages"`
	// Removed counts the records that were deleted before a continued forward search reached them.
	Removed int64 `json:"removed,omitempty"`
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
		if s.next != "" && !s.backward {
			answer.Removed = b.countRemoved(s, answer)
		}
		return answer, b.addRetries(answer.Messages...)
	}
}

func (b *browser) countRemoved(s *scan, answer Searched) (n int64) {
	for _, f := range answer.Messages { // a worker may have taken a message since it was found
		n -= 1 - b.live(int(f.Partition), logstore.Range{From: f.Offset, To: f.Offset + 1})
	}
	shards := b.topic.Shards
	if s.partition >= 0 {
		shards = shards[s.partition:][:1]
	}
	from, _ := b.parseOffsets(shards, "next", s.next) // a deleted topic has none
	to, _ := b.parseOffsets(shards, "next", answer.Next)
	for i := range min(len(from), len(to)) {
		n += transaction.Removed(b.Store, shards[i], from[i], to[i])
	}
	return max(n, 0)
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
	has := func(b []byte) bool {
		return bytes.Contains(bytes.ToLower(b), lower) || bytes.IndexByte(b, '\\') >= 0 && bytes.Contains(bytes.ToLower(unescape(b)), lower)
	}
	for it := rec.Headers(); it.Next(); {
		if has(it.Header().Value) {
			return true
		}
	}
	return has(rec.Key) || has(rec.Value)
}

// unescape replaces JSON's escapes, which many encoders use for all text beyond ASCII.
func unescape(text []byte) []byte {
	const escaped, meant = `"\/bfnrt`, "\"\\/\b\f\n\r\t"
	unit := func(b []byte) rune {
		if len(b) >= 6 && b[0] == '\\' && b[1] == 'u' {
			if n, err := strconv.ParseUint(string(b[2:6]), 16, 16); err == nil {
				return rune(n)
			}
		}
		return -1
	}
	plain := make([]byte, 0, len(text))
	for len(text) > 0 {
		r, size := unit(text), 1
		switch {
		case utf16.IsSurrogate(r) && unit(text[6:]) >= 0:
			plain, size = utf8.AppendRune(plain, utf16.DecodeRune(r, unit(text[6:]))), 12
		case r >= 0:
			plain, size = utf8.AppendRune(plain, r), 6
		case text[0] == '\\' && len(text) > 1 && strings.IndexByte(escaped, text[1]) >= 0:
			plain, size = append(plain, meant[strings.IndexByte(escaped, text[1])]), 2
		default:
			plain = append(plain, text[0])
		}
		text = text[size:]
	}
	return plain
}
