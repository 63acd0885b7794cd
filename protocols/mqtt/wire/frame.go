package wire

import "fmt"

// Version is the protocol level that CONNECT names.
type Version byte

const (
	V31  Version = 3
	V311 Version = 4
	V5   Version = 5
)

func (v Version) String() string {
	switch v {
	case V31:
		return "3.1"
	case V311:
		return "3.1.1"
	case V5:
		return "5"
	}
	return fmt.Sprintf("level %d", byte(v))
}

// Type is the type of a control packet (2.1.2).
type Type byte

// These are the packet types, spelled as in the specification.
const (
	CONNECT Type = iota + 1
	CONNACK
	PUBLISH
	PUBACK
	PUBREC
	PUBREL
	PUBCOMP
	SUBSCRIBE
	SUBACK
	UNSUBSCRIBE
	UNSUBACK
	PINGREQ
	PINGRESP
	DISCONNECT
	AUTH
)

var typeNames = [...]string{
	"packet type 0", "CONNECT", "CONNACK", "PUBLISH", "PUBACK", "PUBREC", "PUBREL", "PUBCOMP",
	"SUBSCRIBE", "SUBACK", "UNSUBSCRIBE", "UNSUBACK", "PINGREQ", "PINGRESP", "DISCONNECT", "AUTH",
}

func (t Type) String() string { return typeNames[t&15] }

// flags returns the fixed flags of a type other than PUBLISH (2.1.3).
func (t Type) flags() byte {
	if t == PUBREL || t == SUBSCRIBE || t == UNSUBSCRIBE {
		return 2
	}
	return 0
}

// typeSet has one bit for each packet type.
type typeSet uint32

func (s typeSet) has(t Type) bool { return s&(1<<t) != 0 }

const (
	onlyFromClient typeSet = 1<<CONNECT | 1<<SUBSCRIBE | 1<<UNSUBSCRIBE | 1<<PINGREQ
	onlyFromServer typeSet = 1<<CONNACK | 1<<SUBACK | 1<<UNSUBACK | 1<<PINGRESP
)

// These are the limits of the encoding, in bytes.
const (
	MaxFieldSize  = 1<<16 - 1 // applies to a string or to binary data
	MaxPacketSize = 5 + maxVarint
)

// Frame is a whole packet whose fixed header is valid. PINGREQ and PINGRESP need no more decoding.
type Frame struct {
	Type Type

	flags      byte
	version    Version
	fromServer bool
	padded     bool // the length took more bytes than it needs
	body       []byte
}

// Decoder holds the settings with which one connection's packets are validated.
type Decoder struct {
	// Version is the version that CONNECT named. While it is zero, only CONNECT is accepted.
	// Once it is set, CONNECT is refused.
	Version Version
	// FromServer is set by a client. The zero value decodes the packets that a server receives.
	FromServer bool
	// MaxSize limits a packet with its fixed header. Zero means MaxPacketSize.
	MaxSize int
}

// Split returns the packet at the start of b, and its size. A size over len(b) means that the
// packet is incomplete: the frame is empty, and the caller needs at least size bytes to continue.
func (d Decoder) Split(b []byte) (f Frame, size int, err error) {
	if len(b) == 0 {
		return Frame{}, 2, nil
	}
	t, flags := Type(b[0]>>4), b[0]&15
	if err := d.checkFirstByte(t, flags); err != nil {
		return Frame{}, 0, err
	}
	length, n := varint(b[1:])
	size = 1 + n + length
	padded := n > varintSize(length)
	switch {
	case n == 0:
		return Frame{}, len(b) + 1, nil
	case n < 0:
		return Frame{}, 0, Errorf(MalformedPacket, "%v: the length has more than four bytes", t)
	case padded && d.Version == V5: // Only version 5 demands the shortest form (1.5.5).
		return Frame{}, 0, Errorf(MalformedPacket, "%v: %s", t, paddedLength)
	case length > 0 && (t == PINGREQ || t == PINGRESP):
		return Frame{}, 0, Errorf(MalformedPacket, "%v must have no body", t)
	case d.MaxSize > 0 && size > d.MaxSize:
		return Frame{}, 0, Errorf(PacketTooLarge, "%v has %d bytes, the limit is %d", t, size, d.MaxSize)
	case size > len(b):
		return Frame{}, size, nil
	}
	return Frame{t, flags, d.Version, d.FromServer, padded, b[1+n : size : size]}, size, nil
}

const paddedLength = "the length is not in its shortest form"

func (d Decoder) checkFirstByte(t Type, flags byte) error {
	if d.Version == V31 && t.flags() != 0 {
		flags &^= flagDup // Version 3.1 also marks a repeated PUBREL, SUBSCRIBE or UNSUBSCRIBE.
	}
	switch {
	case d.Version == 0 && t != CONNECT:
		return Errorf(ProtocolError, "the first packet must be CONNECT, not %v", t)
	case t == PUBLISH:
		return nil
	case t == 0, t == AUTH && d.Version != V5:
		return Errorf(MalformedPacket, "packet type %d is reserved", byte(t))
	case flags != t.flags():
		return Errorf(MalformedPacket, "%v has the flags %04b instead of %04b", t, flags, t.flags())
	case d.FromServer && (onlyFromClient.has(t) || t == DISCONNECT && d.Version != V5):
		return Errorf(ProtocolError, "a server may not send %v", t)
	case !d.FromServer && onlyFromServer.has(t):
		return Errorf(ProtocolError, "a client may not send %v", t)
	case d.Version != 0 && t == CONNECT:
		return Errorf(ProtocolError, "a client may send CONNECT only once")
	}
	return nil
}

// Source is buffered input, such as a stream.Reader.
type Source interface {
	Buffered() int
	Peek(n int) ([]byte, error)
	Discard(n int)
}

// Read takes the next packet from src. The frame is valid until src is read again. After a
// timeout of src nothing is consumed, so Read can be called again.
func (d Decoder) Read(src Source) (Frame, error) {
	for need := min(max(src.Buffered(), 1), 5); ; {
		b, err := src.Peek(need)
		if err != nil {
			return Frame{}, err
		}
		f, size, err := d.Split(b)
		if err != nil {
			return Frame{}, err
		}
		if size <= len(b) {
			src.Discard(size)
			return f, nil
		}
		need = size
	}
}

// AppendPingreq appends a PINGREQ packet (3.12).
func AppendPingreq(b []byte) []byte { return append(b, byte(PINGREQ)<<4, 0) }

// AppendPingresp appends a PINGRESP packet (3.13).
func AppendPingresp(b []byte) []byte { return append(b, byte(PINGRESP)<<4, 0) }

// beginPacket appends a fixed header with one byte for the length, and returns where the body
// starts. endPacket must follow the body.
func beginPacket(b []byte, t Type) (_ []byte, body int) {
	return append(b, byte(t)<<4|t.flags(), 0), len(b) + 2
}

// endPacket writes the length into the fixed header, and moves the body if the length needs more
// than one byte.
func endPacket(b []byte, body int) []byte {
	length := len(b) - body
	if extra := varintSize(length) - 1; extra > 0 {
		b = append(b, make([]byte, extra)...)
		copy(b[body+extra:], b[body:])
	}
	return appendVarint(b[:body-1], length)[:len(b)]
}
