package wire

import "encoding/binary"

// Each message needs a transfer and a disposition, and clients encode those in only a few ways.
// This file decodes those common encodings in one pass. Everything else, including every error, is
// left to the general decoder.

// These are the format codes in the common encodings.
const (
	formatNull   = 0x40
	formatTrue   = 0x41
	formatFalse  = 0x42
	formatUint0  = 0x43
	formatUint8  = 0x52
	formatUint   = 0x70
	formatBinary = 0xa0
	formatList   = 0xc0
	formatList32 = 0xd0

	smallDescriptor = "\x00\x53"
	encodedAccepted = smallDescriptor + "\x24\x45"
)

// decodeUsual returns nil unless the body is a valid transfer or disposition in a usual encoding.
func (d *Decoder) decodeUsual(body []byte) (p Performative, payload []byte) {
	var f usualFields
	switch {
	case len(body) < 6 || string(body[:2]) != smallDescriptor:
		return nil, nil
	case body[3] == formatList && body[4] >= 1 && int(body[4]) <= len(body)-5:
		f.left, f.rest, payload = uint32(body[5]), body[6:5+int(body[4])], body[5+int(body[4]):]
	case body[3] == formatList32 && len(body) >= 12:
		size := uint64(binary.BigEndian.Uint32(body[4:]))
		if size < 4 || size > uint64(len(body)-8) {
			return nil, nil
		}
		f.left, f.rest, payload = binary.BigEndian.Uint32(body[8:]), body[12:8+size], body[8+size:]
	default:
		return nil, nil
	}
	switch body[2] {
	case codeTransfer:
		p = f.transfer(&d.transfer)
	case codeDisposition:
		f.unusual = len(payload) > 0
		p = f.disposition(&d.disposition)
	}
	if f.unusual || f.left > 0 || len(f.rest) > 0 {
		return nil, nil
	}
	return p, payload
}

// usualFields reads the fields of a list, and notes whether one is unusual.
type usualFields struct {
	rest    []byte
	left    uint32
	unusual bool
}

func (f *usualFields) transfer(t *Transfer) *Transfer {
	handle := f.uint()
	*t = Transfer{Handle: handle.Value}
	t.DeliveryID, t.DeliveryTag, t.MessageFormat, t.Settled, t.More = f.uint(), f.tag(), f.uint(), f.bool(), f.bool()
	if receiveMode, state := f.code(), f.code(); !handle.Set || receiveMode != formatNull || state != formatNull {
		f.unusual = true
	}
	t.Resume, t.Aborted, t.Batchable = f.bool(), f.bool(), f.bool()
	return t
}

func (f *usualFields) disposition(d *Disposition) *Disposition {
	role, first, last, settled := f.bool(), f.uint(), f.uint(), f.bool()
	if !last.Set {
		last = first
	}
	if !role || !first.Set || f.left == 0 || string(f.take(len(encodedAccepted))) != encodedAccepted {
		f.unusual = true
		return d
	}
	f.left--
	*d = Disposition{Role: Receiver, First: first.Value, Last: last.Value, Settled: settled, State: State{Kind: Accepted}}
	d.Batchable = f.bool()
	return d
}

// take returns the next n bytes, or nil if there are fewer.
func (f *usualFields) take(n int) (b []byte) {
	if n > len(f.rest) {
		f.unusual = true
		return nil
	}
	b, f.rest = f.rest[:n:n], f.rest[n:]
	return b
}

// code returns the format code of the next field. A field beyond the end of the list is null.
func (f *usualFields) code() (code byte) {
	if f.left == 0 || len(f.rest) == 0 {
		return formatNull
	}
	code, f.rest, f.left = f.rest[0], f.rest[1:], f.left-1
	return code
}

func (f *usualFields) bool() bool {
	code := f.code()
	f.unusual = f.unusual || code < formatNull || code > formatFalse
	return code == formatTrue
}

func (f *usualFields) uint() Optional {
	switch f.code() {
	case formatNull:
	case formatUint0:
		return Some(0)
	case formatUint8:
		if b := f.take(1); b != nil {
			return Some(uint32(b[0]))
		}
	case formatUint:
		if b := f.take(4); b != nil {
			return Some(binary.BigEndian.Uint32(b))
		}
	default:
		f.unusual = true
	}
	return Optional{}
}

func (f *usualFields) tag() []byte {
	code := f.code()
	if code == formatBinary {
		if size := f.take(1); size != nil && size[0] <= tagMax {
			return f.take(int(size[0]))
		}
	}
	f.unusual = f.unusual || code != formatNull
	return nil
}
