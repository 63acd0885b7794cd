package wire

import "encoding/binary"

// Leader is a partition's current leader, which a fetch response names from v12 on.
type Leader struct{ ID, Epoch int32 }

// Endpoint is a broker's address, which a fetch response names from v16 on (KIP-951).
type Endpoint struct {
	ID   int32
	Host string
	Port int32
	Rack string // empty if the broker has no rack
}

// appendLeaderTags appends the tagged fields of a partition. l may be nil.
func appendLeaderTags(dst []byte, l *Leader, version int16) []byte {
	if l == nil || version < 12 {
		return appendTags(dst, version >= 12)
	}
	dst = append(dst, 1, 1, 9) // one field: tag 1, 9 bytes
	dst = binary.BigEndian.AppendUint32(dst, uint32(l.ID))
	dst = binary.BigEndian.AppendUint32(dst, uint32(l.Epoch))
	return appendTags(dst, true)
}

// appendEndpointTags appends the tagged fields of a fetch response.
func appendEndpointTags(dst []byte, endpoints []Endpoint, version int16) []byte {
	if len(endpoints) == 0 || version < 16 {
		return appendTags(dst, version >= 12)
	}
	field := appendArrayLen(nil, len(endpoints), true)
	for _, e := range endpoints {
		field = binary.BigEndian.AppendUint32(field, uint32(e.ID))
		field = appendString(field, e.Host, true)
		field = binary.BigEndian.AppendUint32(field, uint32(e.Port))
		if e.Rack == "" {
			field = append(field, 0) // null
		} else {
			field = appendString(field, e.Rack, true)
		}
		field = appendTags(field, true)
	}
	dst = append(dst, 1, 0) // one field: tag 0
	return append(binary.AppendUvarint(dst, uint64(len(field))), field...)
}
