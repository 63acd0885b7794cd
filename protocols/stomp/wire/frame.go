// Package wire reads and writes the frames of STOMP 1.0, 1.1 and 1.2.
//
// A Parser consumes input incrementally, and rejects a frame as soon as it is known to exceed a
// limit. An Encoder escapes headers, so that they cannot terminate a line or frame.
package wire

import "fmt"

// Version is a version of the protocol. The zero value is 1.0.
type Version uint8

// The versions, in ascending order.
const (
	V10 Version = iota
	V11
	V12
)

func (v Version) String() string { return [...]string{"1.0", "1.1", "1.2"}[v] }

// The commands of clients.
const (
	Send        = "SEND"
	Ack         = "ACK"
	Nack        = "NACK"
	Subscribe   = "SUBSCRIBE"
	Unsubscribe = "UNSUBSCRIBE"
	Begin       = "BEGIN"
	Commit      = "COMMIT"
	Abort       = "ABORT"
	Connect     = "CONNECT"
	Stomp       = "STOMP" // an alias of CONNECT
	Disconnect  = "DISCONNECT"
)

// The commands of servers.
const (
	Connected = "CONNECTED"
	Message   = "MESSAGE"
	Receipt   = "RECEIPT"
	Error     = "ERROR"
)

var (
	clientCommands = []string{Send, Ack, Nack, Subscribe, Unsubscribe, Begin, Commit, Abort, Connect, Stomp, Disconnect}
	serverCommands = []string{Message, Receipt, Connected, Error}
)

// Header is a header with its escapes decoded.
type Header struct{ Name, Value []byte }

// Frame is a parsed frame. If a header is repeated, the first value counts, as specified.
type Frame struct {
	Command string
	Headers []Header
	Body    []byte
}

func (f *Frame) Get(name string) (value []byte, found bool) {
	for i := range f.Headers {
		if string(f.Headers[i].Name) == name {
			return f.Headers[i].Value, true
		}
	}
	return nil, false
}

// Text returns a copy of a header's value, or "" if the frame has no such header.
func (f *Frame) Text(name string) string {
	value, _ := f.Get(name)
	return string(value)
}

// FrameError means that the bytes are not a frame, or that the frame exceeds a limit. The stream
// cannot be parsed further.
type FrameError struct {
	TooLarge bool
	text     string
}

func (e *FrameError) Error() string { return e.text }

func malformed(format string, args ...any) error {
	return &FrameError{text: fmt.Sprintf(format, args...)}
}

func tooLarge(format string, args ...any) error {
	return &FrameError{TooLarge: true, text: fmt.Sprintf(format, args...)}
}
