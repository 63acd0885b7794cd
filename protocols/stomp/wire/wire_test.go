package wire

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

const testBodyMax = 1 << 20

// parse feeds input in pieces of a size, and describes the frames up to the first error.
func parse(p *Parser, input string, piece int) (frames []string, fed int, err error) {
	for part := range slices.Chunk([]byte(input), piece) {
		for len(part) > 0 {
			n, f, err := p.Feed(part)
			if part, fed = part[n:], fed+n; err != nil {
				return frames, fed, err
			}
			if f != nil {
				frames = append(frames, fmt.Sprintf("%s %q %q", f.Command, f.Headers, f.Body))
				p.Forget()
			}
		}
	}
	return frames, fed, nil
}

var examples = []struct {
	version     Version
	input, want string
}{
	{V12, "\n\r\nSEND\r\na:b\r\n\r\nhi\x00\n\nACK\n\n\x00", `SEND [{"a" "b"}] "hi"|ACK [] ""`},
	{V12, "SEND\ncontent-length:3\n\na\x00b\x00", `SEND [{"content-length" "3"}] "a\x00b"`},
	{V12, "SEND\na:1\na:2\nb:\n\n\x00", `SEND [{"a" "1"} {"b" ""}] ""`},
	{V12, "SEND\na\\c:\\n\\r\\\\ :\n\n\x00", `SEND [{"a:" "\n\r\\ :"}] ""`},
	{V10, "SEND\na: \\n:\n\n\x00", `SEND [{"a" "\n:"}] ""`},
	{V10, "SEND\na:C:\\new\\temp\n\n\x00", `SEND [{"a" "C:\\new\\temp"}] ""`},
	{V12, "CONNECT\npasscode:a\\c\n\n\x00", `CONNECT [{"passcode" "a\\c"}] ""`},
	{V10, "STOMP\npasscode:a\\c\\t\n\n\x00", `STOMP [{"passcode" "a:\\t"}] ""`},
	{V12, "ACK\ncontent-length:5\n\n\x00", `ACK [{"content-length" "5"}] ""`},
	{V12, "SEND\na:\\t\n\n\x00", "has an invalid escape"},
	{V12, "SEND\na\n\n\x00", "name:value"},
	{V12, "SEND\na:b\n\x00", "unexpected NUL"},
	{V12, "GET / HTTP/1.1\r\n", "is not a STOMP command"},
	{V12, "MESSAGE\n", "is not a STOMP command"},
	{V12, "SEND\ncontent-length:-1\n\n\x00", "not a valid number"},
	{V12, "SEND\ncontent-length:1\n\nab\x00", "missing NUL"},
}

func TestFramesAreTheSameInAnyPieces(t *testing.T) {
	for _, e := range examples {
		for piece := 1; piece <= len(e.input); piece++ {
			frames, _, err := parse(&Parser{Version: e.version, BodyMax: testBodyMax}, e.input, piece)
			if got := strings.Join(frames, "|"); err == nil && got != e.want || err != nil && !strings.Contains(err.Error(), e.want) {
				t.Errorf("%q in pieces of %d: %s, %v; want %s", e.input, piece, got, err, e.want)
			}
		}
	}
}

func TestWhatIsOverALimitIsRefusedBeforeItIsRead(t *testing.T) {
	const piece = 1000
	endless := strings.Repeat("x", 2*testBodyMax)
	for start, most := range map[string]int{
		"SEND\na:": HeadMax,
		"SEND\n" + strings.Repeat("a:b\n", HeadersMax+1):    0,
		fmt.Sprintf("SEND\ncontent-length:%d\n\n", 1<<20+1): 0,
		"SEND\n\n": testBodyMax,
		"ACK\n\n":  OtherBodyMax,
	} {
		_, fed, err := parse(&Parser{BodyMax: testBodyMax}, start+endless, piece)
		if wrong, ok := errors.AsType[*FrameError](err); !ok || !wrong.TooLarge || fed > len(start)+most+piece {
			t.Errorf("%.40q: %v after %d bytes", start, err, fed)
		}
	}
}

func TestMemoryFollowsTheBytesThatHaveArrived(t *testing.T) {
	reserved := 0
	p := &Parser{BodyMax: testBodyMax, Reserve: func(n int) error { reserved = n; return nil }}
	parse(p, fmt.Sprintf("SEND\ncontent-length:%d\n\nx", testBodyMax), 100)
	if reserved != 0 || cap(p.body) > 100 {
		t.Errorf("announcing a body has reserved %d bytes, and taken %d", reserved, cap(p.body))
	}
	frames, _, err := parse(p, strings.Repeat("x", testBodyMax-1)+"\x00", 4096)
	if err != nil || len(frames) != 1 || reserved != testBodyMax || cap(p.body) > bytesKept {
		t.Errorf("%d frames, %v; %d bytes were reserved, and %d are kept", len(frames), err, reserved, cap(p.body))
	}
}

func TestAFrameAllocatesNothing(t *testing.T) {
	p, e := &Parser{Version: V12, BodyMax: testBodyMax}, &Encoder{Version: V12}
	input, out := []byte("SEND\ndestination:/queue/a\\cb\ncontent-length:2\n\nhi\x00"), make([]byte, 0, 100)
	if n := testing.AllocsPerRun(100, func() {
		_, f, _ := p.Feed(input)
		e.End(AppendHeader(e.Begin(out, Message), V12, f.Headers[0].Name, f.Headers[0].Value), 0, f.Body)
		p.Forget()
	}); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func FuzzParser(f *testing.F) {
	for _, e := range examples {
		f.Add(e.input, uint8(e.version), uint8(3))
	}
	f.Fuzz(func(t *testing.T, input string, version, piece uint8) {
		whole, _, wholeErr := parse(&Parser{Version: Version(version % 3), BodyMax: 100}, input, len(input)+1)
		pieces, _, piecesErr := parse(&Parser{Version: Version(version % 3), BodyMax: 100}, input, int(piece)+1)
		if !slices.Equal(whole, pieces) || (wholeErr == nil) != (piecesErr == nil) {
			t.Errorf("at once: %q, %v; in pieces: %q, %v", whole, wholeErr, pieces, piecesErr)
		}
	})
}

// Whatever a header holds, it stays one header of one frame, and from 1.1 on it arrives unchanged.
func FuzzEncoder(f *testing.F) {
	for version := range uint8(3) {
		f.Add("a:\n\nb", "\\\r\n\n\x00MESSAGE\n", []byte("\x00"), version)
	}
	f.Fuzz(func(t *testing.T, name, value string, body []byte, version uint8) {
		e := &Encoder{Version: Version(version % 3)}
		name, value = "x"+name[:min(len(name), 1000)], value[:min(len(value), 1000)]
		b := e.End(AppendLength(AppendHeader(e.Begin(nil, Message), e.Version, name, value), len(body)), 0, body)
		n, got, err := (&Parser{Version: e.Version, BodyMax: len(body), FromServer: true}).Feed(b)
		if err != nil || got == nil || n != len(b)-1 || len(got.Headers) != 2 || !bytes.Equal(got.Body, body) {
			t.Fatalf("%q is parsed as %q, %v", b, got, err)
		}
		if want := strings.ReplaceAll(value, "\x00", ""); e.Version > V10 && got.Text(strings.ReplaceAll(name, "\x00", "")) != want {
			t.Errorf("%q has the headers %q", b, got.Headers)
		}
	})
}
