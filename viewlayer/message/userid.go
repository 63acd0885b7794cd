package message

import (
	"encoding/binary"
	"math/bits"

	"github.com/polylog-broker/polylog/logstore/record"
)

// Consumers trust the user-id, because the broker checks it when it is published. These functions
// do not check whether the envelope matches, because it may match later: a negated HeaderDelay can
// fit a type that the producer's value did not.

// Impersonates reports whether AMQP consumers could get the record with the user-id of somebody
// other than user.
func Impersonates(rec record.Record, user string) bool {
	for it := rec.Headers(); it.Next() && isInFront(it.Header()); {
		if namesOtherUser(it.Header(), user) {
			return true
		}
	}
	return false
}

// DropOtherUsers removes the user-ids that Impersonates finds from a record's headers. The new
// values use the buffer space, which it returns for the next call.
func DropOtherUsers(headers []record.RecordHeader, user string, space []byte) []byte {
	space = space[:0]
	for i := 0; i < len(headers) && isInFront(headers[i]); i++ {
		if h := &headers[i]; namesOtherUser(*h, user) {
			start := len(space)
			space = appendWithoutUserID(space, h.Value)
			h.Value = space[start:]
		}
	}
	return space
}

// isInFront reports whether a leading header may be the broker's, which adds and removes such
// headers.
func isInFront(h record.RecordHeader) bool { return len(h.Key) > 0 && h.Key[0] == '_' }

func namesOtherUser(h record.RecordHeader, user string) bool {
	return string(h.Key) == ReservedHeader && peekFlags(h.Value)&FlagUserID != 0 && !isUser(h.Value, user)
}

// isUser reports whether the user-id in a reserved header is this one, or cannot be read at all.
func isUser(reserved []byte, user string) bool {
	var space [reservedSpace]byte
	r, first := openReserved(reserved, space[:])
	r.skipToUserID(r.propertyFlags(first))
	return string(r.short()) == user || r.bad
}

func appendWithoutUserID(dst, reserved []byte) []byte {
	var space [reservedSpace]byte
	r, first := openReserved(reserved, space[:])
	rest := r.b
	flags := r.propertyFlags(first)
	flagsEnd := len(rest) - len(r.b)
	r.skipToUserID(flags)
	userAt := len(rest) - len(r.b)
	r.short()

	var shorter [reservedSpace]byte
	layout := append(append(shorter[:0], ownByte(reserved, 0)), rest[:flagsEnd-2]...)
	layout = binary.BigEndian.AppendUint16(layout, flags&^FlagUserID)
	layout = append(append(layout, rest[flagsEnd:userAt]...), r.b...)
	if !isOwnText(reserved) {
		return append(dst, layout...)
	}
	return ownEncoding.AppendEncode(dst, layout)
}

func (r *reader) skipToUserID(flags uint16) {
	if flags&FlagHeaders != 0 {
		r.skipEntries()
	}
	r.take(uint64(bits.OnesCount16(flags & (FlagDeliveryMode | FlagPriority)))) // one byte each
	if flags&FlagExpiration != 0 {
		r.short()
	}
	if flags&FlagTimestamp != 0 {
		r.take(8)
	}
}
