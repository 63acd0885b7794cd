package client

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"
)

// STOMP is a small client of STOMP 1.2, which belongs to one goroutine. It is written from the
// specification, and shares no code with the broker. The clients of others run in e2e/clients.
type STOMP struct {
	Conn      net.Conn
	Connected Frame
	Patience  time.Duration // for each frame

	in       *bufio.Reader
	early    []Frame // messages that came before a receipt
	receipts int
}

// Frame is a frame from the broker.
type Frame struct {
	Command string
	Headers map[string]string // with the first value of each name
	Lines   int               // of headers
	Body    string
}

// Error describes an ERROR frame.
func (f Frame) Error() string { return fmt.Sprintf("%s %v %.200s", f.Command, f.Headers, f.Body) }

// Guest is the login of the default user.
var Guest = []string{"login:guest", "passcode:guest"}

// OpenSTOMP sends CONNECT with headers of the form name:value. It closes the socket if that fails.
func OpenSTOMP(conn net.Conn, headers ...string) (c *STOMP, err error) {
	c = &STOMP{Conn: conn, Patience: Patience, in: bufio.NewReader(conn)}
	if _, err = io.WriteString(conn, "CONNECT\n"+strings.Join(append(headers[:len(headers):len(headers)], "accept-version:1.2"), "\n")+"\n\n\x00"); err == nil {
		c.Connected, err = c.Next()
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return c, nil
}

// ConnectSTOMP is OpenSTOMP for an address.
func ConnectSTOMP(address string, headers ...string) (*STOMP, error) {
	conn, err := net.DialTimeout("tcp", address, Patience)
	if err != nil {
		return nil, err
	}
	return OpenSTOMP(conn, headers...)
}

// DialSTOMP connects for as long as the test lasts. Without headers it logs in as guest.
func DialSTOMP(t testing.TB, address string, headers ...string) *STOMP {
	t.Helper()
	if len(headers) == 0 {
		headers = Guest
	}
	c, err := ConnectSTOMP(address, headers...)
	Must(t, err)
	t.Cleanup(func() { c.Conn.Close() })
	return c
}

var (
	stompEscapes   = strings.NewReplacer(`\`, `\\`, ":", `\c`, "\n", `\n`, "\r", `\r`)
	stompUnescapes = strings.NewReplacer(`\\`, `\`, `\c`, ":", `\n`, "\n", `\r`, "\r")
)

// Write sends a frame.
func (c *STOMP) Write(command, body string, headers ...string) error {
	lines := []string{command, fmt.Sprint("content-length:", len(body))}
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ":")
		lines = append(lines, name+":"+stompEscapes.Replace(value))
	}
	c.Conn.SetWriteDeadline(time.Now().Add(c.Patience)) // the write fails too
	_, err := io.WriteString(c.Conn, strings.Join(lines, "\n")+"\n\n"+body+"\x00")
	return err
}

// Call sends a frame, and waits for its receipt. An ERROR is returned as a Frame.
func (c *STOMP) Call(command, body string, headers ...string) error {
	c.receipts++
	id := strconv.Itoa(c.receipts)
	err := c.Write(command, body, append(headers[:len(headers):len(headers)], "receipt:"+id)...)
	for err == nil {
		var f Frame
		switch f, err = c.read(); {
		case err != nil:
		case f.Command == "MESSAGE":
			c.early = append(c.early, f)
		case f.Headers["receipt-id"] == id:
			return nil
		default:
			return fmt.Errorf("the receipt %s was due: %w", id, f)
		}
	}
	return err
}

// Send sends a message, and waits for its receipt.
func (c *STOMP) Send(destination, body string, headers ...string) error {
	return c.Call("SEND", body, append([]string{"destination:" + destination}, headers...)...)
}

// Subscribe subscribes, and waits for the receipt.
func (c *STOMP) Subscribe(id, destination string, headers ...string) error {
	return c.Call("SUBSCRIBE", "", append([]string{"id:" + id, "destination:" + destination}, headers...)...)
}

// Disconnect ends the connection cleanly.
func (c *STOMP) Disconnect() error {
	defer c.Conn.Close()
	return c.Call("DISCONNECT", "")
}

// Next returns the next frame. An ERROR is also returned as the error.
func (c *STOMP) Next() (f Frame, err error) {
	if len(c.early) == 0 {
		return c.read()
	}
	f, c.early = c.early[0], c.early[1:]
	return f, nil
}

// Expect returns the next frame, which must be a message with this body and at least these headers.
func (c *STOMP) Expect(t testing.TB, body string, headers ...string) Frame {
	t.Helper()
	f, err := c.Next()
	Must(t, err)
	if f.Command != "MESSAGE" || f.Body != body {
		t.Fatalf("got %v, want the message %.200q", f, body)
	}
	for _, h := range headers {
		name, want, _ := strings.Cut(h, ":")
		if got, has := f.Headers[name]; !has || got != want {
			t.Errorf("the message %.200q has the headers %q, want %q", body, f.Headers, h)
		}
	}
	return f
}

func (c *STOMP) read() (f Frame, err error) {
	c.Conn.SetReadDeadline(time.Now().Add(c.Patience)) // the read fails too
	f.Headers = map[string]string{}
	for {
		line, err := c.in.ReadString('\n')
		if err != nil {
			return f, err
		}
		line = line[:len(line)-1]
		if f.Command == "" {
			f.Command = line
			continue
		}
		if line == "" {
			break
		}
		name, value, _ := strings.Cut(line, ":")
		if _, has := f.Headers[stompUnescapes.Replace(name)]; !has {
			f.Headers[stompUnescapes.Replace(name)] = stompUnescapes.Replace(value)
		}
		f.Lines++
	}
	length, _ := strconv.Atoi(f.Headers["content-length"]) // without one, the body ends at its NUL
	body := make([]byte, length)
	if _, err := io.ReadFull(c.in, body); err != nil {
		return f, err
	}
	rest, err := c.in.ReadString(0)
	f.Body = string(body) + strings.TrimSuffix(rest, "\x00")
	if err == nil && f.Command == "ERROR" {
		err = f
	}
	return f, err
}
