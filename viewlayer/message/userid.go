package message

import "github.com/polylog-broker/polylog/logstore/record"

// Impersonates reports whether AMQP consumers would get the record with the user-id of somebody
// other than user. Consumers trust that property, because the broker checks it when it is published.
func Impersonates(rec record.Record, user string) bool {
	// The broker adds and removes headers of its own in front, so all leading ones are looked at.
	for it := rec.Headers(); it.Next(); {
		h := it.Header()
		if len(h.Key) == 0 || h.Key[0] != '_' {
			break
		}
		if string(h.Key) == ReservedHeader && namesOtherUser(h.Value, user) {
			return true
		}
	}
	return false
}

func namesOtherUser(reserved []byte, user string) bool {
	var space [reservedSpace]byte
	r, first := openReserved(reserved, space[:])
	flags := r.propertyFlags(first)
	if flags&FlagUserID == 0 {
		return false
	}
	if flags&FlagHeaders != 0 {
		r.skipEntries()
	}
	if flags&FlagDeliveryMode != 0 {
		r.uint8()
	}
	if flags&FlagPriority != 0 {
		r.uint8()
	}
	if flags&FlagExpiration != 0 {
		r.short()
	}
	if flags&FlagTimestamp != 0 {
		r.take(8)
	}
	return string(r.short()) != user && !r.bad
}
