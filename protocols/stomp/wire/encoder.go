package wire

import "strconv"

// MarkBytes is the space reserved for Encoder.Mark before each frame.
const MarkBytes = 4

// Encoder appends frames to buffers. The zero value writes version 1.0 for a stream of bytes.
type Encoder struct {
	Version Version
	// Mark is set for message-based transports. It gets each frame with a prefix of MarkBytes, in
	// which it records where the message ends.
	Mark func(capacity []byte)
}

// Begin appends a command. The frame starts at len(b).
func (e *Encoder) Begin(b []byte, command string) []byte {
	return append(append(e.capacity(b), command...), '\n')
}

func (e *Encoder) capacity(b []byte) []byte {
	if e.Mark == nil {
		return b
	}
	return append(b, make([]byte, MarkBytes)...)
}

func (e *Encoder) mark(b []byte, start int) []byte {
	if e.Mark != nil {
		e.Mark(b[start:])
	}
	return b
}

// AppendHeader appends a header. It drops NUL bytes, for which the protocol has no escape. Version
// 1.0 gets only the escapes without which a header would be split or misread.
func AppendHeader[N, V string | []byte](b []byte, v Version, name N, value V) []byte {
	b = append(appendEscaped(b, name, v > V10 || isEscaped(name), true), ':')
	return append(appendEscaped(b, value, v > V10 || isEscaped(value), v > V10), '\n')
}

var special = [256]bool{0: true, '\n': true, '\r': true, ':': true, '\\': true}

func appendEscaped[T string | []byte](b []byte, text T, backslashes, colons bool) []byte {
	from := 0
	for i := range len(text) {
		c := text[i]
		if !special[c] || c == '\\' && !backslashes || c == ':' && !colons {
			continue
		}
		b, from = append(b, text[from:i]...), i+1
		switch c {
		case '\n':
			b = append(b, `\n`...)
		case '\r':
			b = append(b, `\r`...)
		case ':':
			b = append(b, `\c`...)
		case '\\':
			b = append(b, `\\`...)
		}
	}
	return append(b, text[from:]...)
}

func AppendLength(b []byte, length int) []byte {
	return append(strconv.AppendInt(append(b, "content-length:"...), int64(length), 10), '\n')
}

// End appends the body of the frame that began at start. A line feed follows the NUL, as with
// RabbitMQ, because some clients read by lines.
func (e *Encoder) End(b []byte, start int, body []byte) []byte {
	return e.mark(append(append(append(b, '\n'), body...), 0, '\n'), start)
}

func (e *Encoder) Heartbeat() []byte { return e.mark(append(e.capacity(nil), '\n'), 0) }
