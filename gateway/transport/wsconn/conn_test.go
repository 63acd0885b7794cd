package wsconn

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gobwas/ws"
)

// script is a socket that returns its pieces one by one. A nil piece is a timeout.
type script struct {
	net.Conn
	pieces   [][]byte
	written  bytes.Buffer
	deadline time.Time
	stallAt  int // a write times out once, when so many bytes are written
}

func (s *script) Read(p []byte) (int, error) {
	if len(s.pieces) == 0 {
		return 0, io.ErrUnexpectedEOF
	}
	piece := s.pieces[0]
	n := copy(p, piece)
	if s.pieces[0] = piece[n:]; n == len(piece) {
		s.pieces = s.pieces[1:]
	}
	if piece == nil {
		return 0, os.ErrDeadlineExceeded
	}
	return n, nil
}

var longAgo = time.Unix(1, 0)

func (s *script) Write(p []byte) (int, error) {
	if s.deadline.Equal(longAgo) {
		return 0, os.ErrDeadlineExceeded
	}
	if n := s.stallAt - s.written.Len(); s.stallAt > 0 && n < len(p) {
		s.stallAt = 0
		s.written.Write(p[:n])
		return n, os.ErrDeadlineExceeded
	}
	return s.written.Write(p)
}

func (s *script) SetWriteDeadline(t time.Time) error { s.deadline = t; return nil }
func (s *script) Close() error                       { return nil }

const (
	offer   = "Sec-WebSocket-Protocol: chat, mqtt, other\r\n"
	browser = offer + "user-agent: Mozilla/5.0\r\n"
)

// connect makes a handshake with further headers, and returns the HTTP response.
func connect(headers string, origins ...string) (c *Conn, s *script, response string) {
	s = &script{pieces: [][]byte{[]byte("GET /mqtt HTTP/1.1\r\nHost: broker.example:8083\r\n" +
		"Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n" +
		"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n" + headers + "\r\n")}}
	c = Server(s, &Options{Subprotocols: []string{"mqtt"}, Origins: origins, OriginRefused: func(string) {}})
	c.Read(nil)
	defer s.written.Reset()
	return c, s, s.written.String()
}

func frame(op ws.OpCode, fin bool, payload string) []byte {
	return ws.MustCompileFrame(ws.MaskFrameWith(ws.NewFrame(op, fin, []byte(payload)), [4]byte{1, 2, 3, 4}))
}

// receive sends input in pieces with a timeout after each, and reads until another error comes.
func receive(input []byte, pieceSize int) (data, answers string, err error) {
	c, s, _ := connect(offer)
	for piece := range slices.Chunk(input, pieceSize) {
		s.pieces = append(s.pieces, piece, nil)
	}
	var got bytes.Buffer
	for err = os.ErrDeadlineExceeded; errors.Is(err, os.ErrDeadlineExceeded); {
		_, err = got.ReadFrom(c)
	}
	c.Close()
	return got.String(), s.written.String(), err
}

func TestForeignPagesAndOtherSubprotocolsAreRefused(t *testing.T) {
	for headers, want := range map[string]string{
		offer:                              "101",
		"":                                 "400",
		"Sec-WebSocket-Protocol: chat\r\n": "400",

		offer + "Origin: https://broker.example:8083\r\n":         "101",
		offer + "Origin: https://other.example\r\n":               "403",
		browser + "Origin: http://localhost:3000\r\n":             "101",
		browser + "Origin: http://[::1]:3000\r\n":                 "101",
		browser + "Origin: https://app.example\r\n":               "101",
		browser + "Origin: http://app.example\r\n":                "403",
		browser + "Origin: https://app.example.other.example\r\n": "403",
		browser + "origin: http://localhost.other.example\r\n":    "403",
		browser + "Origin: http://broker.example:8083\r\n":        "403", // DNS rebinding
		browser + "Origin: null\r\n":                              "403", // a sandboxed frame
	} {
		c, _, response := connect(headers, "https://App.example")
		_, err := c.Write([]byte("x"))
		open := err == nil && strings.Contains(response, "Protocol: mqtt\r\n")
		if !strings.HasPrefix(response, "HTTP/1.1 "+want) || open != (want == "101") {
			t.Errorf("%q: got %q and %v, want %s", headers, response, err, want)
		}
	}
	if _, _, response := connect(browser+"Origin: null\r\n", "*"); !strings.Contains(response, " 101 ") {
		t.Errorf("* does not allow all pages: %q", response)
	}
}

func TestAnOverlongRequestIsNotReadToItsEnd(t *testing.T) {
	c, s, _ := connect(offer + "Cookie: " + strings.Repeat("x", 2*requestMax) + "\r\n")
	if _, err := c.Read(make([]byte, 1)); err == nil || len(s.pieces) == 0 {
		t.Errorf("got %v with %d pieces unread", err, len(s.pieces))
	}
}

func TestFramesAreOneStreamWhereverReadsEnd(t *testing.T) {
	medium, long := strings.Repeat("abc", 100), strings.Repeat("0123456", 10_000)
	input := slices.Concat(
		frame(ws.OpBinary, true, "a"), frame(ws.OpBinary, true, ""), frame(ws.OpBinary, false, medium),
		frame(ws.OpPing, true, "hi"), frame(ws.OpPong, true, "x"), frame(ws.OpContinuation, true, long),
		frame(ws.OpClose, true, ""), frame(ws.OpBinary, true, "too late"))
	for _, size := range []int{1, 2, 5, 13, 4096} {
		data, answers, err := receive(input, size)
		if err != nil || data != "a"+medium+long || answers != "\x8a\x02hi\x88\x02\x03\xe8" {
			t.Errorf("pieces of %d: %d bytes, answers %q, %v", size, len(data), answers, err)
		}
	}
}

func TestABadFrameEndsTheConnectionWithItsStatus(t *testing.T) {
	const protocolError, unsupportedData = "\x03\xea", "\x03\xeb"
	for input, status := range map[string]string{
		string(frame(ws.OpText, true, "a")):                      unsupportedData,
		string(frame(ws.OpContinuation, true, "a")):              protocolError,
		string(frame(ws.OpPing, true, strings.Repeat("a", 126))): protocolError,
		"\x82\x01a":                             protocolError, // not masked
		"\xc2\x80mask":                          protocolError, // compressed
		"\x82\xff" + strings.Repeat("\xff", 12): protocolError, // a negative length
	} {
		data, answers, err := receive(append(frame(ws.OpBinary, true, "good"), input...), 4096)
		if err == nil || data != "good" || answers[2:4] != status {
			t.Errorf("%q: got %q, answers %q, %v", input, data, answers, err)
		}
	}
}

func TestAPingIsAnsweredAfterTheWriteDeadline(t *testing.T) {
	c, s, _ := connect(offer)
	c.SetWriteDeadline(longAgo)
	s.pieces = [][]byte{frame(ws.OpPing, true, "")}
	c.Read(make([]byte, 64))
	if _, err := c.Write([]byte("a")); s.written.String() != "\x8a\x00" || err == nil {
		t.Errorf("wrote %q; Write returned %v", &s.written, err)
	}
}

func TestAWriteContinuesAfterATimeoutAndAPongWaitsForIt(t *testing.T) {
	for stallAt := 1; stallAt < 6; stallAt++ {
		c, s, _ := connect(offer)
		s.stallAt, s.pieces = stallAt, [][]byte{frame(ws.OpPing, true, "")}
		n, _ := c.Write([]byte("wxyz"))
		c.Read(make([]byte, 64))
		_, err := c.Write([]byte("wxyz!")[n:])
		if err != nil || s.written.String() != "\x82\x04wxyz\x82\x01!\x8a\x00" {
			t.Errorf("a timeout after %d bytes: wrote %q, %v", stallAt, &s.written, err)
		}
	}
}

func TestDataFramesAllocateNothing(t *testing.T) {
	c, s, _ := connect(offer)
	in, pieces, buffer := frame(ws.OpBinary, true, "echo"), make([][]byte, 0, 1), make([]byte, 64)
	allocations := testing.AllocsPerRun(100, func() {
		s.pieces = append(pieces, in)
		s.written.Reset()
		n, _ := c.Read(buffer)
		c.Write(buffer[:n])
	})
	if allocations != 0 || s.written.String() != "\x82\x04echo" {
		t.Errorf("%v allocations to write %q", allocations, &s.written)
	}
}

// FuzzFrames checks that the outcome does not depend on how the input is cut into reads.
func FuzzFrames(f *testing.F) {
	f.Add(slices.Concat(frame(ws.OpBinary, false, "a"), frame(ws.OpPing, true, "b"), frame(ws.OpContinuation, true, "c")))
	f.Fuzz(func(t *testing.T, input []byte) {
		data, answers, _ := receive(input, 4096)
		if d, a, _ := receive(input, 1); d != data || a != answers {
			t.Errorf("whole: %q, %q; byte by byte: %q, %q", data, answers, d, a)
		}
	})
}
