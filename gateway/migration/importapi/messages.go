package importapi

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
)

const MessagesMax = 1 << 14

// Messages is a request with messages for one queue or stream. The response is a Stored.
//
// The body is one line of JSON, and then each message: a uvarint with its offset, and its four
// other fields, each with a uvarint length prefix. Base64 in JSON would dominate an import.
type Messages struct {
	Queue string `json:"queue"`
	// Token is 16 random bytes. A queue does not store the messages again if the request is repeated.
	Token []byte `json:"token,omitempty"`
	// Taken means that the messages could be lost if they were returned to the source. A queue stores
	// them even beyond its length limit and amqp.message_max, and responds with its remaining
	// capacity.
	Taken bool `json:"taken,omitempty"`
	// ForClient says that the queue may be a client's exclusive one.
	ForClient bool `json:"for_client,omitempty"`
	// ForTopic says that Queue may name a topic, whose bindings the messages matched at the source.
	ForTopic bool `json:"for_topic,omitempty"`
	// HasSections says that the properties were converted from AMQP 1.0, and keep its sections.
	HasSections bool      `json:"has_sections,omitempty"`
	From        int64     `json:"from,omitempty"` // the stream's expected end offset
	Messages    []Message `json:"-"`
}

// Message is an AMQP message, with its properties as they are on the wire.
type Message struct {
	Exchange, RoutingKey, Properties, Body []byte
	Offset                                 int64 // used only for a stream
}

func (m *Message) fields() [4]*[]byte {
	return [...]*[]byte{&m.Exchange, &m.RoutingKey, &m.Properties, &m.Body}
}

func (in Messages) Encode() []byte {
	line, _ := json.Marshal(in) // its fields always encode
	size := len(line) + 1
	for _, m := range in.Messages {
		size += 5*binary.MaxVarintLen64 + len(m.Exchange) + len(m.RoutingKey) + len(m.Properties) + len(m.Body)
	}
	body := append(append(make([]byte, 0, size), line...), '\n')
	for i := range in.Messages {
		body = binary.AppendUvarint(body, uint64(in.Messages[i].Offset))
		for _, field := range in.Messages[i].fields() {
			body = append(binary.AppendUvarint(body, uint64(len(*field))), *field...)
		}
	}
	return body
}

var errCut = errors.New("the body ends within a message")

// DecodeMessages reads the body of a request. The messages share its memory.
func DecodeMessages(body []byte) (in Messages, err error) {
	line, rest, _ := bytes.Cut(body, []byte("\n"))
	if json.Unmarshal(line, &in) != nil {
		return in, errors.New("the first line of the body is not the JSON that this route takes")
	}
	for len(rest) > 0 {
		if len(in.Messages) == MessagesMax {
			return in, fmt.Errorf("a request has at most %d messages", MessagesMax)
		}
		offset, n := binary.Uvarint(rest)
		if n <= 0 || int64(offset) < 0 {
			return in, errCut
		}
		m := Message{Offset: int64(offset)}
		rest = rest[n:]
		for _, field := range m.fields() {
			length, n := binary.Uvarint(rest)
			if n <= 0 || length > uint64(len(rest)-n) {
				return in, errCut
			}
			end := n + int(length)
			*field, rest = rest[n:end:end], rest[end:]
		}
		in.Messages = append(in.Messages, m)
	}
	return in, nil
}
