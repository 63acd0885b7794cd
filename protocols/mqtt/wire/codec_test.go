package wire

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/polylog-broker/polylog/protocols/stream"
)

type packet interface {
	Decode(Frame) error
	Append([]byte, Version) []byte
}

type ping struct{ Type Type }

func (p *ping) Decode(f Frame) error { p.Type = f.Type; return nil }

func (p *ping) Append(b []byte, _ Version) []byte {
	if p.Type == PINGREQ {
		return AppendPingreq(b)
	}
	return AppendPingresp(b)
}

func decodeFrame(f Frame) (packet, error) {
	p := [...]packet{
		CONNECT: &Connect{}, CONNACK: &Connack{}, PUBLISH: &Publish{},
		PUBACK: &Ack{}, PUBREC: &Ack{}, PUBREL: &Ack{}, PUBCOMP: &Ack{},
		SUBSCRIBE: &Subscribe{}, SUBACK: &Suback{}, UNSUBSCRIBE: &Unsubscribe{}, UNSUBACK: &Unsuback{},
		PINGREQ: &ping{}, PINGRESP: &ping{}, DISCONNECT: &Disconnect{}, AUTH: &Auth{},
	}[f.Type]
	return p, p.Decode(f)
}

func decode(d Decoder, b []byte) (packet, error) {
	f, size, err := d.Split(b)
	if err != nil || size > len(b) {
		return nil, cmp.Or(err, io.ErrUnexpectedEOF)
	}
	return decodeFrame(f)
}

// encode appends to a buffer that is not empty, as callers do.
func encode(d Decoder, p packet) []byte {
	if c, is := p.(*Connect); is {
		d.Version = c.Version
	}
	return p.Append([]byte{0xAA}, d.Version)[1:]
}

// equal compares packets, and takes an empty slice for a nil one.
func equal(a, b packet) bool { return fmt.Sprintf("%T%v", a, a) == fmt.Sprintf("%T%v", b, b) }

func codeOf(err error) Code {
	if e, is := errors.AsType[*Error](err); is {
		return e.Code
	}
	return Success
}

func TestGoodPacketsAreDecodedHoweverTheyArrive(t *testing.T) {
	for _, c := range slices.Concat(canonical, variants) {
		twice := bytes.Repeat(spell(c.words), 2)
		for _, src := range []io.Reader{bytes.NewReader(twice), iotest.OneByteReader(bytes.NewReader(twice))} {
			in := stream.NewReader(src, 1<<10)
			for range 2 {
				f, err := c.from.Read(in)
				if err != nil {
					t.Fatalf("%s: %v", c.name, err)
				}
				if got, err := decodeFrame(f); err != nil || !equal(got, c.want) {
					t.Errorf("%s: got %+v, %v; want %+v", c.name, got, err, c.want)
				}
			}
			if _, err := c.from.Read(in); err != io.EOF {
				t.Errorf("%s: got %v at the end", c.name, err)
			}
		}
	}
}

func TestPacketsAreEncodedAsSpecified(t *testing.T) {
	for _, c := range canonical {
		if got := encode(c.from, c.want); !bytes.Equal(got, spell(c.words)) {
			t.Errorf("%s: got % x, want %s", c.name, got, c.words)
		}
	}
}

func TestBadPacketsAreRefusedWithTheirReason(t *testing.T) {
	for _, c := range badPackets {
		if _, err := decode(c.from, spell(c.words)); codeOf(err) != c.code || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: got %v; want %v with %q", c.words, err, c.code, c.says)
		}
	}
}

func TestABadConnectIsAnsweredInAFormThatTheClientKnows(t *testing.T) {
	for connect, want := range map[string]string{
		"10 ('HTTP 04 02 0000 ')":    "",
		"10 ('MQTT 04 03 0000 ')":    "",
		"10 ('MQTT 86 02 0000 ')":    "20 (00 01)",
		"10 ('MQTT 05 03 0000 () ')": "20 (00 81 ())",
	} {
		p, err := decode(newClient, spell(connect))
		refusal := Connack{Code: codeOf(err)}
		if got := refusal.Append(nil, p.(*Connect).Version); !bytes.Equal(got, spell(want)) {
			t.Errorf("%s: got % x, want %q", connect, got, want)
		}
	}
}

func TestOlderVersionsAreSentOnlyWhatTheyKnow(t *testing.T) {
	user := none.AddUser(text("k"), text("v"))
	for want, p := range map[string]packet{
		"20 (00 00)":      &Connack{true, Success, user},
		"20 (00 03)":      &Connack{Code: QuotaExceeded},
		"30 ('a)":         &Publish{Topic: text("a"), Properties: user},
		"70 (0001)":       &Ack{PUBCOMP, 1, PacketIdentifierNotFound, user},
		"82 (0001 'a 01)": &Subscribe{1, user, []Subscription{{text("a"), 1, true, true, SendNoRetained}}},
		"90 (0001 01 80)": &Suback{1, user, []Code{GrantedQoS1, TopicFilterInvalid}},
		"b0 (0001)":       &Unsuback{1, user, []Code{NoSubscriptionExisted}},
	} {
		if got := p.Append(nil, V31); !bytes.Equal(got, spell(want)) {
			t.Errorf("got % x, want %s", got, want)
		}
	}
}

func TestSizesAreExactWhereTheLengthGrows(t *testing.T) {
	for body, header := range map[int]int{127: 2, 128: 3, 16383: 3, 16384: 4, 1<<21 - 1: 4, 1 << 21: 5} {
		p := Publish{Topic: text("a"), Payload: bytes.Repeat(text("0123456"), body)[:body-4]}
		b := p.Append(nil, V5)
		if len(b) != header+body || p.Size(V5) != len(b) {
			t.Errorf("a body of %d bytes: encoded %d, Size %d", body, len(b), p.Size(V5))
		}
		moved, start := beginPacket(nil, PUBLISH)
		if !bytes.Equal(endPacket(append(moved, b[header:]...), start), b) {
			t.Errorf("endPacket spoils a body of %d bytes", body)
		}
		_, atLimit := decode(Decoder{Version: V5, MaxSize: len(b)}, b)
		_, overLimit := decode(Decoder{Version: V5, MaxSize: len(b) - 1}, b[:header])
		if atLimit != nil || codeOf(overLimit) != PacketTooLarge {
			t.Errorf("a body of %d bytes: %v at the limit, %v over it", body, atLimit, overLimit)
		}
	}
}

func TestTheFiltersOfAPacketAreLimited(t *testing.T) {
	for n, want := range map[int]Code{MaxFilters: Success, MaxFilters + 1: QuotaExceeded} {
		for _, p := range []packet{&Subscribe{1, nil, make([]Subscription, n)}, &Unsubscribe{1, nil, make([]text, n)}} {
			if _, err := decode(client5, encode(client5, p)); codeOf(err) != want {
				t.Errorf("%T with %d filters: %v", p, n, err)
			}
		}
	}
}

func TestPropertiesAreFoundAndListedInOrder(t *testing.T) {
	list := Properties(spell("26 'k 'v 02 00010000 01 01 03 't 0b 8001 23 0102 26 'k 'w"))
	var copied Properties
	for p := range list.All() {
		copied = copied.Add(p)
	}
	expiry, _ := list.Int(MessageExpiry)
	contentType, _ := list.Bytes(ContentType)
	_, found := list.Bytes(ResponseTopic)
	if !bytes.Equal(copied, list) || expiry != 65536 || string(contentType) != "t" || found {
		t.Errorf("copy % x, expiry %d, content type %q, response topic %v", copied, expiry, contentType, found)
	}
}

// FuzzDecode checks that input is either refused with a reason that can be sent to the peer, or
// decodes to a packet that survives a round trip.
func FuzzDecode(f *testing.F) {
	decoders := []Decoder{newClient, client31, client311, client5, server311, server5}
	for _, c := range slices.Concat(canonical, variants) {
		f.Add(byte(slices.Index(decoders, c.from)), spell(c.words))
	}
	for _, c := range badPackets {
		f.Add(byte(slices.Index(decoders, c.from)), spell(c.words))
	}
	f.Fuzz(func(t *testing.T, which byte, b []byte) {
		d, answer := decoders[int(which)%len(decoders)], DISCONNECT
		if d == newClient {
			answer = CONNACK
		}
		switch p, err := decode(d, b); {
		case err == nil:
			if again, err := decode(d, encode(d, p)); err != nil || !equal(p, again) {
				t.Fatalf("%+v became %+v, %v", p, again, err)
			}
		case err != io.ErrUnexpectedEOF:
			if c := codeOf(err); !c.Failed() || !c.AllowedIn(answer) || !ValidString(text(err.Error())) {
				t.Fatalf("%v cannot carry %v", answer, err)
			}
		}
	})
}
