package outbox

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// Message is a message to be published. Its ID, Exchange, Topic, Key and header names are UTF-8 of
// at most 255 bytes, without NUL.
type Message struct {
	// ID is the same each time that the message is sent, so that Polylog's deduplication and an
	// Inbox recognize a repeat. It travels as the AMQP property or Kafka header message-id.
	// The default is NewID(). The outbox does not check that ids differ.
	ID string

	// Exchange is the AMQP exchange; the default exchange routes to the queue named by Topic.
	// Kafka has no exchanges.
	Exchange string

	// Topic is the Kafka topic or the AMQP routing key.
	Topic string

	// Key orders messages: a message is sent only after the earlier messages of its key were
	// confirmed or given up. Messages without a key have no order. The key travels as the Kafka
	// record's key or the AMQP header x-record-key.
	Key string

	// Headers have UTF-8 values, and take at most 64 KiB as JSON.
	Headers map[string]string

	// Body is sent as it is. A nil body is a tombstone in Kafka.
	Body []byte

	// Delay keeps the message in the database for this long after Publish, at most 100 years.
	// Later messages of its key do not wait for it.
	Delay time.Duration

	// Priority is the message's priority in its queue; the relay sends it no sooner for that. Publish
	// stores it as the header x-priority, which the AMQP sender and Polylog turn into the property.
	Priority uint8

	// TTL is how long the message may wait in its queue after it was sent, at most 10 years, or 0 for
	// ever. Publish stores it as the header x-message-ttl in milliseconds, which the AMQP sender and
	// Polylog turn into the property expiration.
	TTL time.Duration
}

// allHeaders returns the headers with those for Priority and TTL.
func (m *Message) allHeaders() map[string]string {
	if m.Priority == 0 && m.TTL == 0 {
		return m.Headers
	}
	all := make(map[string]string, len(m.Headers)+2)
	maps.Copy(all, m.Headers)
	if m.Priority > 0 {
		all["x-priority"] = strconv.Itoa(int(m.Priority))
	}
	if m.TTL > 0 {
		all["x-message-ttl"] = strconv.FormatInt(millis(m.TTL), 10)
	}
	return all
}

const (
	nameMax    = 255      // AMQP's short string
	headersMax = 64 << 10 // AMQP headers must fit one frame, which has 128 KiB by default
	delayMax   = 100 * 365 * 24 * time.Hour
	ttlMax     = 10 * 365 * 24 * time.Hour // RabbitMQ's
)

// NewID returns a new message id, a UUID of version 7. Such ids ascend with time, which keeps the
// inserts of an inbox in one place of its index.
func NewID() string {
	var b [16]byte
	binary.BigEndian.PutUint64(b[:], uint64(time.Now().UnixMilli())<<16)
	rand.Read(b[6:])
	b[6] = b[6]&0x0f | 0x70
	b[8] = b[8]&0x3f | 0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

// check returns an error for a message that a database or a protocol cannot carry unchanged.
func (m *Message) check() error {
	for _, f := range [][2]string{{"ID", m.ID}, {"Exchange", m.Exchange}, {"Topic", m.Topic}, {"Key", m.Key}} {
		if !isName(f[1]) {
			return fmt.Errorf("its %s is not UTF-8 of at most %d bytes without NUL", f[0], nameMax)
		}
	}
	if m.Exchange == "" && m.Topic == "" {
		return errors.New("it has neither a Topic nor an Exchange")
	}
	if m.Delay > delayMax {
		return errors.New("its Delay is over 100 years")
	}
	if m.TTL < 0 || m.TTL > ttlMax {
		return errors.New("its TTL is negative or over 10 years")
	}
	size := 0
	for name, value := range m.Headers {
		if size += len(name) + len(value); size > headersMax {
			return errHeadersTooLarge
		}
		switch {
		case !isName(name):
			return fmt.Errorf("the header name %.40q is not UTF-8 of at most %d bytes without NUL", name, nameMax)
		case name == "message-id" || name == "x-record-key":
			return fmt.Errorf("the header %s is reserved: set ID or Key instead", name)
		case !utf8.ValidString(value):
			return fmt.Errorf("the value of the header %q is not UTF-8", name)
		}
	}
	return nil
}

var errHeadersTooLarge = fmt.Errorf("its Headers take over %d bytes", headersMax)

func isName(s string) bool {
	return len(s) <= nameMax && utf8.ValidString(s) && !strings.Contains(s, "\x00")
}

func encodeHeaders(headers map[string]string) (string, error) {
	if len(headers) == 0 {
		return "", nil
	}
	text, err := json.Marshal(headers)
	if len(text) > headersMax {
		return "", errHeadersTooLarge
	}
	return string(text), err
}

func decodeHeaders(text string) (headers map[string]string, err error) {
	if text != "" {
		err = json.Unmarshal([]byte(text), &headers)
	}
	return headers, err
}
