package wire

import (
	"bytes"
	"strconv"

	"github.com/polylog-broker/polylog/logstore/budget"
)

const (
	// HeadMax bounds the command and the headers of a frame. It has room for a token of 64 KiB.
	HeadMax = 72 << 10
	// HeadersMax limits the headers of a frame, because finding duplicates takes quadratic time.
	HeadersMax = 256
	// OtherBodyMax bounds the body of a frame that carries no message.
	OtherBodyMax = 4 << 10
	// Unreserved is the size up to which a body needs no reservation.
	Unreserved = 64 << 10

	commandMax = len(Unsubscribe + "\r\n")
	// Larger buffers are not kept for the next frame, so that an idle connection stays small.
	bytesKept, headersKept = 2 << 10, 32
)

// Parser turns a stream of bytes into frames. The zero value accepts a client's frames of version
// 1.0 without bodies. It is not safe for concurrent use.
type Parser struct {
	Version    Version
	BodyMax    int  // of a message
	FromServer bool // parse a server's frames
	// AllowsUnknown accepts an unknown command. The frame's Command is then the quoted start of the
	// line.
	AllowsUnknown bool
	// Reserve is called with a body's possible size before it grows beyond Unreserved. An error stops
	// the parsing. It may be nil.
	Reserve func(bytes int) error

	frame    Frame
	head     []byte
	lineAt   int // in head, where the unfinished line begins
	lines    int // complete lines
	inBody   bool
	body     []byte
	length   int // of the body; -1: it ends at the first NUL
	lengthOK int // the limit of this frame's body
	reserved int
}

// Feed consumes bytes up to the end of a frame, and returns their number. The frame is nil until it
// is complete. It may alias b, and is valid until Forget, which must precede the next Feed. The
// error is a *FrameError, or that of Reserve.
func (p *Parser) Feed(b []byte) (n int, f *Frame, err error) {
	for !p.inBody && n < len(b) {
		if len(p.head) == 0 && (b[n] == '\n' || b[n] == '\r' || b[n] == 0) {
			n++ // a heartbeat, or padding behind a frame
			continue
		}
		line := b[n:]
		if end := bytes.IndexByte(line, '\n'); end >= 0 {
			line = line[:end+1]
		}
		n += len(line)
		if err := p.addToHead(line); err != nil {
			return n, nil, err
		}
	}
	if !p.inBody {
		return n, nil, nil
	}
	taken, complete, err := p.addToBody(b[n:])
	if complete {
		f = &p.frame
	}
	return n + taken, f, err
}

// Unfinished returns the headers parsed so far of the frame at which Feed failed.
func (p *Parser) Unfinished() *Frame { return &p.frame }

// Forget discards the current frame.
func (p *Parser) Forget() {
	clear(p.frame.Headers)
	p.frame = Frame{Headers: kept(p.frame.Headers, headersKept)}
	if cap(p.body) > bytesKept {
		budget.Recycle(p.body)
	}
	p.head, p.body = kept(p.head, bytesKept), kept(p.body, bytesKept)
	p.lineAt, p.lines, p.inBody, p.reserved = 0, 0, false, 0
}

func kept[T any](s []T, most int) []T {
	if cap(s) > most {
		return nil
	}
	return s[:0]
}

// addToHead consumes a header line, or part of one.
func (p *Parser) addToHead(part []byte) error {
	switch {
	case p.lines == 0 && !p.AllowsUnknown && len(p.head)+len(part) > commandMax:
		return unknownCommand(append(p.head, part[:min(len(part), 2*commandMax)]...))
	case len(p.head)+len(part) > HeadMax:
		return tooLarge("the headers of a frame must not exceed %d bytes", HeadMax)
	case bytes.IndexByte(part, 0) >= 0:
		return malformed("unexpected NUL before the end of the headers")
	}
	p.head = append(p.head, part...)
	if part[len(part)-1] != '\n' {
		return nil
	}
	line := withoutEOL(p.head[p.lineAt:])
	p.lineAt = len(p.head)
	switch p.lines++; {
	case p.lines == 1:
		return p.setCommand(line)
	case len(line) == 0:
		return p.endHead()
	case p.lines > HeadersMax+1:
		return tooLarge("a frame can have at most %d headers", HeadersMax)
	}
	return nil
}

func withoutEOL(line []byte) []byte {
	line = line[:len(line)-1]
	if n := len(line); n > 0 && line[n-1] == '\r' {
		return line[:n-1]
	}
	return line
}

func (p *Parser) setCommand(line []byte) error {
	known := clientCommands
	if p.FromServer {
		known = serverCommands
	}
	for _, command := range known {
		if string(line) == command {
			p.frame.Command = command
			return nil
		}
	}
	if !p.AllowsUnknown {
		return unknownCommand(line)
	}
	p.frame.Command = strconv.Quote(string(line[:min(len(line), 2*commandMax)]))
	return nil
}

func unknownCommand(start []byte) error {
	return malformed("%q is not a STOMP command", bytes.TrimRight(start, "\r\n"))
}

// endHead parses the headers, and finds the body's length. It continues after an invalid header, so
// that the error can name the frame's receipt.
func (p *Parser) endHead() (err error) {
	f := &p.frame
	rest := p.head[bytes.IndexByte(p.head, '\n')+1:]
	for range p.lines - 2 {
		end := bytes.IndexByte(rest, '\n') + 1
		if wrong := p.addHeader(withoutEOL(rest[:end])); err == nil {
			err = wrong
		}
		rest = rest[end:]
	}
	if err != nil {
		return err
	}
	p.inBody, p.length, p.lengthOK = true, -1, OtherBodyMax
	// Some clients copy all headers of a message into its ACK, including a length that is then wrong.
	if f.Command != Send && !p.FromServer {
		return nil
	}
	p.lengthOK = p.BodyMax
	text, found := f.Get("content-length")
	if !found {
		return nil
	}
	length, err := strconv.ParseUint(string(bytes.TrimSpace(text)), 10, 63)
	if err != nil {
		return malformed("content-length is %.40q, which is not a valid number of bytes", text)
	}
	if length > uint64(p.BodyMax) {
		return tooLarge("message size %d is larger than configured max size %d", length, p.BodyMax)
	}
	p.length = int(length)
	return nil
}

func (p *Parser) addHeader(line []byte) error {
	f := &p.frame
	name, value, found := bytes.Cut(line, []byte(":"))
	if !found || len(name) == 0 {
		return malformed("the header %.80q is not of the form name:value", line)
	}
	switch {
	case f.Command == Connect || f.Command == Connected:
	case f.Command == Stomp: // clients disagree on whether this frame has escapes
		value, _ = unescape(value)
	case p.Version == V10:
		value = bytes.TrimLeft(value, " ") // the examples of 1.0 have a space there
		if isEscaped(name) {
			name, _ = unescape(name)
		}
		if isEscaped(value) {
			value, _ = unescape(value)
		}
	case bytes.IndexByte(line, '\\') >= 0:
		var nameOK, valueOK bool
		name, nameOK = unescape(name)
		if value, valueOK = unescape(value); !nameOK || !valueOK {
			return malformed("the header %.80q has an invalid escape; the valid ones are \\\\, \\c, \\n and \\r", name)
		}
	}
	for i := range f.Headers {
		if bytes.Equal(f.Headers[i].Name, name) {
			return nil
		}
	}
	f.Headers = append(f.Headers, Header{name, value})
	return nil
}

// isEscaped reports whether a text has backslashes, and each begins a defined escape. The
// specification has no escapes in version 1.0 or in CONNECT, but RabbitMQ does. There, only such a
// text is decoded, so that a path or a class name stays intact.
func isEscaped[T string | []byte](text T) (found bool) {
	for i := 0; i < len(text); i++ {
		if text[i] == '\\' {
			if i++; i == len(text) || bytes.IndexByte([]byte(`\cnr`), text[i]) < 0 {
				return false
			}
			found = true
		}
	}
	return found
}

// Unescape decodes a header of CONNECT. It returns a text with an undefined escape unchanged.
func Unescape(text string) string {
	if !isEscaped(text) {
		return text
	}
	decoded, _ := unescape([]byte(text))
	return string(decoded)
}

// unescape replaces the escapes in place. It leaves an undefined one, and then reports false.
func unescape(b []byte) (_ []byte, ok bool) {
	out, ok := b[:0], true
	for i := 0; i < len(b); i++ {
		c := b[i]
		if c == '\\' {
			known := -1
			if i+1 < len(b) {
				known = bytes.IndexByte([]byte(`\cnr`), b[i+1])
			}
			ok = ok && known >= 0
			if known >= 0 {
				c, i = "\\:\n\r"[known], i+1
			}
		}
		out = append(out, c)
	}
	return out, ok
}

// addToBody consumes body bytes and the final NUL. A body that is entirely within b is not copied.
func (p *Parser) addToBody(b []byte) (n int, complete bool, err error) {
	end := p.length - len(p.body)
	if p.length < 0 {
		if end = bytes.IndexByte(b, 0); end < 0 {
			end = len(b)
		}
		if len(p.body)+end > p.lengthOK {
			return 0, false, tooLarge("the body of this %s has more than %d bytes", p.frame.Command, p.lengthOK)
		}
	}
	complete, end = end < len(b), min(end, len(b))
	switch {
	case complete && b[end] != 0:
		return 0, false, malformed("missing NUL after the body (content-length is %d)", p.length)
	case complete && len(p.body) == 0:
		p.frame.Body = b[:end]
		return end + 1, true, nil
	}
	if err := p.growBody(len(p.body) + end); err != nil {
		return 0, false, err
	}
	p.body = append(p.body, b[:end]...)
	if !complete {
		return end, false, nil
	}
	p.frame.Body = p.body
	return end + 1, true, nil
}

// growBody grows the body buffer. It allocates only for bytes that have arrived, so a large
// declared length costs no memory.
func (p *Parser) growBody(need int) error {
	whole := p.length
	if whole < 0 {
		whole = min(2*need, p.lengthOK)
	}
	if need > max(Unreserved, p.reserved) {
		p.reserved = whole
		if p.Reserve != nil {
			if err := p.Reserve(whole); err != nil {
				return err
			}
		}
	}
	if need > cap(p.body) {
		p.body = budget.Regrow(p.body, min(whole, 8*need, max(Unreserved, p.reserved)))
	}
	return nil
}
