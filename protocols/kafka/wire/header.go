package wire

import (
	"encoding/binary"
	"fmt"
)

// Error says why bytes are not a well-formed request.
type Error struct{ What string }

func (e *Error) Error() string { return "malformed request: " + e.What }

func errorf(format string, args ...any) error { return &Error{fmt.Sprintf(format, args...)} }

// HeaderMin is the length of the part that all request headers begin with: key, version,
// correlation id.
const HeaderMin = 8

// Header is what a request begins with.
type Header struct {
	Key         int16
	Version     int16
	Correlation int32
	ClientID    string // also empty if it is null
}

// ParseHeaderStart decodes what all request headers begin with. The rest depends on the version:
// see ParseHeaderRest.
func ParseHeaderStart(b []byte) (Header, error) {
	if len(b) < HeaderMin {
		return Header{}, errorf("got %d bytes, but a request needs at least %d", len(b), HeaderMin)
	}
	return Header{
		Key:         int16(binary.BigEndian.Uint16(b)),
		Version:     int16(binary.BigEndian.Uint16(b[2:])),
		Correlation: int32(binary.BigEndian.Uint32(b[4:])),
	}, nil
}

// ParseHeaderRest decodes the rest of the header after ParseHeaderStart, and returns the body. The
// client id is a plain nullable string in header v1 and v2. Header v2, which flexible requests use,
// is followed by tagged fields (KIP-482), which are all skipped.
func (h *Header) ParseHeaderRest(b []byte, flexible bool, lastClientID string) (body []byte, err error) {
	b = b[HeaderMin:]
	if len(b) < 2 {
		return nil, errorf("truncated before the client id")
	}
	n := int(int16(binary.BigEndian.Uint16(b)))
	b = b[2:]
	switch {
	case n < -1 || n > len(b):
		return nil, errorf("the client id claims %d bytes, %d are left", n, len(b))
	case n > 0:
		h.ClientID = lastClientID // the id is usually unchanged, so this avoids an allocation
		if string(b[:n]) != lastClientID {
			h.ClientID = string(b[:n])
		}
		b = b[n:]
	}
	if !flexible {
		return b, nil
	}
	r := Reader{b: b}
	r.SkipTags()
	return r.b, r.err
}
