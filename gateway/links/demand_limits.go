package links

import (
	"cmp"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	// readAheadTTLMin is the shortest TTL that leaves consumers time to process a read-ahead.
	readAheadTTLMin = 10 * readAheadTime
	// readAheadPause is how long a queue gets no read-ahead after it has dropped a message, or
	// after the link has received one with a short TTL.
	readAheadPause = time.Minute
)

// queueLimits keeps a link from fetching messages that its federated queue would drop. Dropped
// messages would also look like the work of fast consumers, and the link would drain the upstream.
type queueLimits struct {
	of              *topic.Topic // the version of the topic that the following fields describe
	messages, bytes int64        // the length limits, or 0 for none
	hasTTL          bool
	hasShortTTL     bool

	size       int64     // size of the largest recent body
	ttlAt      time.Time // when a message last had its own TTL
	shortTTLAt time.Time // when a message last had a short TTL

	dropped   int64
	droppedAt time.Time
}

func (l *queueLimits) refresh(queues *queue.View, t *topic.Topic) {
	l.noteEnds(t.Ends())
	if l.of == nil { // earlier drops were not caused by the link
		l.droppedAt = time.Time{}
	}
	if l.of != t {
		settings, _ := queues.Settings(t) // a queue with consumers has valid settings
		l.of = t
		l.noteSettings(settings)
	}
}

func (l *queueLimits) noteSettings(settings []queue.Setting) {
	l.messages, l.bytes, l.hasTTL, l.hasShortTTL = 0, 0, false, false
	for _, s := range settings {
		switch n, isNumber := s.Ranked[0].Value.Int(); {
		case isNumber && s.Name == "max-length":
			l.messages = max(n, 1)
		case isNumber && s.Name == "max-length-bytes":
			l.bytes = max(n, 1)
		case isNumber && s.Name == "message-ttl":
			l.hasTTL, l.hasShortTTL = true, n < readAheadTTLMin.Milliseconds()
		}
	}
}

// noteMessages records messages that are about to be stored. isDrained means that none of the
// earlier messages is still ready.
func (l *queueLimits) noteMessages(held []*heldMessage, isDrained bool) {
	if isDrained {
		l.size -= l.size / 8
	}
	var props message.Properties
	for _, m := range held {
		l.size = max(l.size, int64(len(m.in.Body)))
		if props.Parse(m.in.Properties) != nil || !props.Has(message.FlagExpiration) {
			continue
		}
		l.ttlAt = time.Now()
		if ms, ok := message.ParseExpiration(props.Expiration); ok && ms < readAheadTTLMin.Milliseconds() {
			l.shortTTLAt = time.Now()
		}
	}
}

func (l *queueLimits) expires() bool {
	return l.hasTTL || time.Since(l.ttlAt) <= readAheadPause
}

func (l *queueLimits) expiresSoon() bool {
	return l.hasShortTTL || time.Since(l.shortTTLAt) <= readAheadPause
}

// mayDrop reports whether the queue might drop one of n messages that wait for a consumer.
func (l *queueLimits) mayDrop(n int64) bool {
	depth := l.depth()
	return l.expires() || depth > 0 && n >= depth
}

// depth estimates how many ready messages the queue keeps. It returns 0 if there is no limit.
func (l *queueLimits) depth() int64 {
	if l.bytes == 0 {
		return l.messages
	}
	n := max(l.bytes/max(l.size, 1), 1)
	return min(n, cmp.Or(l.messages, n))
}

func (l *queueLimits) noteEnds(ends []topic.EndCount) {
	var dropped int64
	for _, e := range ends {
		if e.Reason == topic.EndExpired || e.Reason == topic.EndMaxLength {
			dropped += e.Messages
		}
	}
	if dropped > l.dropped {
		l.dropped, l.droppedAt = dropped, time.Now()
	}
}

// allowReadAhead reports whether a read-ahead is safe. It is not at a depth of 1, which includes a
// queue that keeps no message at all.
func (l *queueLimits) allowReadAhead() bool {
	return l.depth() != 1 && !l.expiresSoon() && time.Since(l.droppedAt) > readAheadPause
}
