package stomp

import (
	"bytes"
	"encoding/base64"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/protocols/stomp/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// A correlation id from another protocol can hold any bytes. A subscriber gets an id that a header
// would damage in an encoded form, and SEND restores the bytes. The prefix differs from that of
// binary ids in AMQP 0-9-1, because that form must pass through STOMP unchanged.
const (
	correlationHeader = "correlation-id"
	encodedIDPrefix   = "urn:stomp:"
)

func (r *renderer) appendCorrelation(b []byte, v wire.Version, id []byte, toCaller bool) []byte {
	var encodes bool
	switch {
	case toCaller: // the client has sent this id itself
		encodes = bytes.IndexByte(id, 0) >= 0
	case r.properties.Has(message.FlagReplyTo):
		encodes = !survivesEcho(v, id)
	default:
		encodes = !canCarry(v, id)
	}
	if encodes {
		r.text = base64.RawURLEncoding.AppendEncode(append(r.text[:0], encodedIDPrefix...), id)
		id = r.text
	}
	return wire.AppendHeader(b, v, correlationHeader, id)
}

// survivesEcho reports whether an RPC server would return an id unchanged. Client libraries decode
// headers as UTF-8, trim them, and disagree about the escapes of line breaks and backslashes.
func survivesEcho(v wire.Version, id []byte) bool {
	return utf8.Valid(id) && !isPadded(id) && !bytes.HasPrefix(id, []byte(encodedIDPrefix)) &&
		!bytes.ContainsFunc(id, func(c rune) bool { return c < ' ' || c == '\\' && v == wire.V10 })
}

func decodeCorrelation(id []byte) []byte {
	if encoded, found := bytes.CutPrefix(id, []byte(encodedIDPrefix)); found {
		decoded, err := base64.RawURLEncoding.Strict().AppendDecode(nil, encoded)
		if err == nil && !survivesEcho(wire.V10, decoded) {
			return decoded
		}
	}
	return id
}
