package wire

import (
	"encoding/binary"

	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// These are the protocol headers, with which each side starts a layer.
const (
	HeaderAMQP = "AMQP\x00\x01\x00\x00"
	HeaderSASL = "AMQP\x03\x01\x00\x00"
)

const (
	// FrameHeaderSize is the size of a frame without a body, which is a heartbeat.
	FrameHeaderSize = 8
	// MinMaxFrameSize is the frame size that every peer must accept.
	MinMaxFrameSize = 512
)

const (
	FrameAMQP = 0
	FrameSASL = 1
)

// FrameHeader is the beginning of a frame. The body is frame[BodyAt:Size].
type FrameHeader struct {
	Size, BodyAt uint32
	Type         uint8
	Channel      uint16
}

// ParseFrameHeader decodes the first FrameHeaderSize bytes of b. The error is an *Error.
func ParseFrameHeader(b []byte, maxSize uint32) (FrameHeader, error) {
	h := FrameHeader{binary.BigEndian.Uint32(b), 4 * uint32(b[4]), b[5], binary.BigEndian.Uint16(b[6:])}
	switch {
	case h.Size > maxSize:
		return h, Errorf(FramingError, "a frame has %d bytes, but at most %d are allowed", h.Size, maxSize)
	case h.BodyAt < FrameHeaderSize || h.BodyAt > h.Size:
		return h, Errorf(FramingError, "invalid data offset in a frame of %d bytes: the body would begin at byte %d", h.Size, h.BodyAt)
	case h.Type > FrameSASL:
		return h, Errorf(FramingError, "the frame type %d is unknown", h.Type)
	}
	return h, nil
}

// BeginFrame appends a frame's header. The caller appends the body, and passes mark to EndFrame.
func BeginFrame(dst []byte, typ uint8, channel uint16) (out []byte, mark int) {
	return append(dst, 0, 0, 0, 0, FrameHeaderSize/4, typ, byte(channel>>8), byte(channel)), len(dst)
}

// EndFrame sets a frame's size. The caller may write further frame bytes outside dst.
func EndFrame(dst []byte, mark, more int) []byte {
	binary.BigEndian.PutUint32(dst[mark:], uint32(len(dst)-mark+more))
	return dst
}

// AppendFrame appends a frame without a payload. If p is nil, the frame is a heartbeat.
func AppendFrame(dst []byte, channel uint16, p Performative) []byte {
	typ := uint8(FrameAMQP)
	switch p.(type) {
	case *SASLMechanisms, *SASLInit, *SASLChallenge, *SASLResponse, *SASLOutcome:
		typ = FrameSASL
	}
	dst, mark := BeginFrame(dst, typ, channel)
	if p != nil {
		dst = p.AppendTo(dst)
	}
	return EndFrame(dst, mark, 0)
}

// Performative is the first part of a frame's body. Empty strings, nil slices and null values in it
// are encoded as absent.
type Performative interface {
	AppendTo(dst []byte) []byte
}

// Decoder decodes the bodies of frames. It belongs to one goroutine, and its zero value is ready.
type Decoder struct {
	transfer    Transfer
	flow        Flow
	disposition Disposition
}

// Decode returns the performative of a body and the payload that follows a transfer. A *Transfer,
// *Flow or *Disposition aliases the body and is valid until the next call. The other types own
// their memory. The error is an *Error.
func (d *Decoder) Decode(body []byte) (p Performative, payload []byte, err error) {
	if p, payload = d.decodeUsual(body); p != nil {
		return p, payload, nil
	}
	return d.decodeAny(body)
}

func (d *Decoder) decodeAny(body []byte) (p Performative, payload []byte, err error) {
	v, payload, err := amqptype.Parse(body)
	if err != nil {
		return nil, nil, Errorf(DecodeError, "%v", err)
	}
	code, _ := v.Code(descriptorCodes)
	if code != codeTransfer && len(payload) > 0 {
		return nil, nil, Errorf(DecodeError, "%d bytes follow a performative that has no payload", len(payload))
	}
	f := fieldsOf(v, code)
	switch code {
	case codeTransfer:
		p = d.transfer.decode(&f)
	case codeFlow:
		p = d.flow.decode(&f)
	case codeDisposition:
		p = d.disposition.decode(&f)
	case codeOpen:
		p = decodeOpen(&f)
	case codeBegin:
		p = decodeBegin(&f)
	case codeAttach:
		p = decodeAttach(&f)
	case codeDetach:
		p = &Detach{Handle: f.required().uint(0), Closed: f.bool(), Error: f.error()}
	case codeEnd:
		p = &End{f.error()}
	case codeClose:
		p = &Close{f.error()}
	default:
		p = decodeSASL(&f)
	}
	if p == nil {
		return nil, nil, Errorf(DecodeError, "a frame begins with an unknown performative")
	}
	if f.err != nil {
		return nil, nil, f.err
	}
	return p, payload, nil
}
