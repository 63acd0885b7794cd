package message

import (
	"encoding/binary"
	"fmt"
	"math/bits"
)

// These are the property flags of class basic (AMQP 0-9-1, 2.3.5.2 and 1.8.1), with the first
// property in the highest bit. Bit 0 means that another word of flags follows, which class basic
// never needs. Bit 1 is unused.
const (
	FlagContentType uint16 = 1 << (15 - iota)
	FlagContentEncoding
	FlagHeaders
	FlagDeliveryMode
	FlagPriority
	FlagCorrelationID
	FlagReplyTo
	FlagExpiration
	FlagMessageID
	FlagTimestamp
	FlagType
	FlagUserID
	FlagAppID
	FlagClusterID
	flagUnused
	flagContinued
)

// Persistent is the delivery mode of a message that must survive a restart.
const Persistent = 2

// shortStringMax is the longest short string in bytes (4.2.5.3).
const shortStringMax = 255

// PropertiesError means that a published message's properties are invalid, or that part of a
// message does not fit into properties.
type PropertiesError struct {
	At     int    // byte offset in the properties, including the flags; -1 if not applicable
	Reason string // what was found, and what is allowed
	Cause  error  // a *TableError if the headers are invalid; otherwise nil
}

func (e *PropertiesError) Error() string {
	if e.At < 0 {
		return "message properties: " + e.Reason
	}
	return fmt.Sprintf("message properties: at byte %d: %s", e.At, e.Reason)
}

func (e *PropertiesError) Unwrap() error { return e.Cause }

// Properties is a decoded property list. A property is present if its flag is set; a value without
// its flag means nothing. Byte slices share what was parsed.
type Properties struct {
	Flags           uint16
	ContentType     []byte
	ContentEncoding []byte
	Headers         Table
	DeliveryMode    uint8 // any value other than Persistent means transient
	Priority        uint8
	CorrelationID   []byte
	ReplyTo         []byte
	Expiration      []byte // milliseconds as decimal digits, if the publisher follows the rules
	MessageID       []byte
	Timestamp       uint64 // seconds since 1970
	Type            []byte
	UserID          []byte
	AppID           []byte
	ClusterID       []byte
}

// Has reports whether all properties of the given flags are there.
func (p *Properties) Has(flags uint16) bool { return p.Flags&flags == flags }

// shortString returns where the short string of a flag is kept, nil for a property of another type.
func (p *Properties) shortString(flag uint16) *[]byte {
	switch flag {
	case FlagContentType:
		return &p.ContentType
	case FlagContentEncoding:
		return &p.ContentEncoding
	case FlagCorrelationID:
		return &p.CorrelationID
	case FlagReplyTo:
		return &p.ReplyTo
	case FlagExpiration:
		return &p.Expiration
	case FlagMessageID:
		return &p.MessageID
	case FlagType:
		return &p.Type
	case FlagUserID:
		return &p.UserID
	case FlagAppID:
		return &p.AppID
	case FlagClusterID:
		return &p.ClusterID
	}
	return nil
}

// Parse decodes the flags and the property list in their wire format. Empty input means no
// properties. It does not allocate. The error is a *PropertiesError, after which p is undefined.
//
// The unused bit 1 is kept in Flags, as in RabbitMQ. Bit 0 is refused, because the following data
// would be unknown.
func (p *Properties) Parse(b []byte) error {
	p.Flags = 0
	if len(b) == 0 {
		return nil
	}
	if len(b) < 2 {
		return &PropertiesError{At: 0, Reason: "the property flags need 2 bytes, but only 1 is left"}
	}
	p.Flags = binary.BigEndian.Uint16(b)
	if p.Has(flagContinued) {
		return &PropertiesError{At: 0, Reason: fmt.Sprintf("the flags %#04x have the continuation bit set, which class basic does not allow", p.Flags)}
	}
	pos := 2
	for flag := nextFlag(p.Flags, 0); flag != 0; flag = nextFlag(p.Flags, flag) {
		size := 1
		switch flag {
		case FlagHeaders:
			t, rest, err := ParseTable(b[pos:])
			if err != nil {
				return &PropertiesError{At: pos, Reason: err.Error(), Cause: err}
			}
			p.Headers, pos = t, len(b)-len(rest)
			continue
		case FlagTimestamp:
			size = 8
		case FlagDeliveryMode, FlagPriority:
		default:
			if pos < len(b) {
				size += int(b[pos])
			}
		}
		if size > len(b)-pos {
			return &PropertiesError{At: pos, Reason: fmt.Sprintf("property %s needs %d bytes, %d are left", propertyName(flag), size, len(b)-pos)}
		}
		switch flag {
		case FlagTimestamp:
			p.Timestamp = binary.BigEndian.Uint64(b[pos:])
		case FlagDeliveryMode:
			p.DeliveryMode = b[pos]
		case FlagPriority:
			p.Priority = b[pos]
		default:
			*p.shortString(flag) = b[pos+1 : pos+size : pos+size]
		}
		pos += size
	}
	if pos != len(b) {
		return &PropertiesError{At: pos, Reason: fmt.Sprintf("%d extra bytes follow the last property (flags %#04x)", len(b)-pos, p.Flags)}
	}
	return nil
}

// AppendTo appends the flags and the property list in their wire format. For a short string over
// 255 bytes, or if bit 0 of Flags is set, it returns dst unchanged and a *PropertiesError.
func (p *Properties) AppendTo(dst []byte) ([]byte, error) {
	if p.Has(flagContinued) {
		return dst, &PropertiesError{At: -1, Reason: fmt.Sprintf("the flags %#04x have the continuation bit set, which class basic does not allow", p.Flags)}
	}
	out := binary.BigEndian.AppendUint16(dst, p.Flags)
	for flag := nextFlag(p.Flags, 0); flag != 0; flag = nextFlag(p.Flags, flag) {
		switch flag {
		case FlagHeaders:
			out = p.Headers.AppendTo(out)
		case FlagTimestamp:
			out = binary.BigEndian.AppendUint64(out, p.Timestamp)
		case FlagDeliveryMode:
			out = append(out, p.DeliveryMode)
		case FlagPriority:
			out = append(out, p.Priority)
		default:
			s := *p.shortString(flag)
			if len(s) > shortStringMax {
				return dst, &PropertiesError{At: -1,
					Reason: fmt.Sprintf("property %s has %d bytes, at most %d are allowed", propertyName(flag), len(s), shortStringMax)}
			}
			out = appendShort(out, s)
		}
	}
	return out, nil
}

// appendShort appends a short string, whose length the caller knows to fit.
func appendShort(dst, s []byte) []byte { return append(append(dst, byte(len(s))), s...) }

// propertyNames are the properties in the order of their flags.
var propertyNames = [...]string{
	"content-type", "content-encoding", "headers", "delivery-mode", "priority", "correlation-id", "reply-to", "expiration", "message-id", "timestamp",
	"type", "user-id", "app-id", "cluster-id",
}

func propertyName(flag uint16) string { return propertyNames[bits.LeadingZeros16(flag)] }

// propertyKeys are the names as keys of plain headers.
var propertyKeys = func() (keys [len(propertyNames)][]byte) {
	for i, name := range propertyNames {
		keys[i] = []byte(name)
	}
	return keys
}()

// readable are the properties that a Kafka client finds as plain headers of the same names.
const readable = FlagContentType | FlagContentEncoding | FlagCorrelationID | FlagReplyTo | FlagMessageID | FlagType | FlagAppID

// readableProperty returns the flag of the property that a header of a record stands for, 0 if it
// stands for none.
func readableProperty(header []byte) uint16 {
	switch string(header) {
	case "content-type":
		return FlagContentType
	case "content-encoding":
		return FlagContentEncoding
	case "correlation-id":
		return FlagCorrelationID
	case "reply-to":
		return FlagReplyTo
	case "message-id":
		return FlagMessageID
	case "type":
		return FlagType
	case "app-id":
		return FlagAppID
	}
	return 0
}

// nextFlag returns the first property among the flags that follows a given one, or 0 if there is
// none. After 0 it returns the first of all.
func nextFlag(flags, after uint16) uint16 {
	rest := flags & (after - 1) &^ (FlagClusterID - 1)
	return uint16(uint32(1) << bits.Len16(rest) >> 1)
}
