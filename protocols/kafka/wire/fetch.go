package wire

import (
	"encoding/binary"
	"slices"
)

// FetchPartition is a partition's entry in a fetch response.
type FetchPartition struct {
	Partition     int32
	ErrorCode     int16
	HighWatermark int64
	Unstable      int64 // how far the last stable offset lies below HighWatermark
	LogStart      int64
	Records       [][]byte  // the batches, which are sent without copying
	Streamed      int       // size of further batches, which the caller writes in place of a nil part
	Leader        *Leader   // nil if the response names no leader
	Aborted       []Aborted // nil is sent as null
}

// Aborted is an aborted transaction that has records in the response.
type Aborted struct{ ProducerID, FirstOffset int64 }

// size returns how many bytes of records there are.
func (p *FetchPartition) size() int {
	n := p.Streamed
	for _, b := range p.Records {
		n += len(b)
	}
	return n
}

// FetchTopic is a topic's entry in a fetch response.
type FetchTopic struct {
	Name       string   // sent up to v12
	ID         [16]byte // sent from v13
	Partitions []FetchPartition
}

// FetchResponse is the response to a fetch of version 4 to 18.
type FetchResponse struct {
	Correlation int32
	ErrorCode   int16
	SessionID   int32
	Topics      []FetchTopic
	Endpoints   []Endpoint // the addresses of the leaders that partitions name

	ThrottleMillis int32
}

// Encode encodes a whole frame, including its size, as a list of parts. The parts between the
// records are appended to dst, which is also returned.
//
//	size int32, correlation int32; v12: tags
//	throttle int32; v7: error int16, session int32
//	topics: name (v13: id 16)
//	  partitions: index int32, error int16, high watermark int64, last stable int64; v5: log start int64;
//	              aborted transactions: producer id int64, first offset int64; v12: tags
//	              v11: preferred replica int32; records; v12: tags
//	  v12: tags
//	v12: tags
//
// Strings, arrays and records have 2, 4 and 4 length bytes; from v12, a varint of length + 1.
func (r *FetchResponse) Encode(version int16, dst []byte, parts [][]byte) ([]byte, [][]byte) {
	flexible := version >= 12
	start, records := len(dst), 0
	var cuts []int // the positions in dst at which records are inserted
	dst = append(dst, 0, 0, 0, 0)
	dst = binary.BigEndian.AppendUint32(dst, uint32(r.Correlation))
	dst = appendTags(dst, flexible)
	dst = binary.BigEndian.AppendUint32(dst, uint32(r.ThrottleMillis))
	if version >= 7 {
		dst = binary.BigEndian.AppendUint16(dst, uint16(r.ErrorCode))
		dst = binary.BigEndian.AppendUint32(dst, uint32(r.SessionID))
	}
	dst = appendArrayLen(dst, len(r.Topics), flexible)
	for i := range r.Topics {
		t := &r.Topics[i]
		if version >= 13 {
			dst = append(dst, t.ID[:]...)
		} else {
			dst = appendString(dst, t.Name, flexible)
		}
		dst = appendArrayLen(dst, len(t.Partitions), flexible)
		for j := range t.Partitions {
			p := &t.Partitions[j]
			dst = p.append(dst, version)
			n := p.size()
			if flexible {
				dst = binary.AppendUvarint(dst, uint64(n)+1)
			} else {
				dst = binary.BigEndian.AppendUint32(dst, uint32(n))
			}
			if n > 0 {
				records += n
				cuts = append(cuts, len(dst))
			}
			dst = appendLeaderTags(dst, p.Leader, version)
		}
		dst = appendTags(dst, flexible)
	}
	dst = appendEndpointTags(dst, r.Endpoints, version)
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-4+records))
	return dst, r.interleave(dst, start, cuts, parts)
}

// append encodes what comes before a partition's records.
func (p *FetchPartition) append(dst []byte, version int16) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(p.Partition))
	dst = binary.BigEndian.AppendUint16(dst, uint16(p.ErrorCode))
	dst = binary.BigEndian.AppendUint64(dst, uint64(p.HighWatermark))
	dst = binary.BigEndian.AppendUint64(dst, uint64(p.HighWatermark-p.Unstable))
	if version >= 5 {
		dst = binary.BigEndian.AppendUint64(dst, uint64(p.LogStart))
	}
	n := len(p.Aborted)
	if p.Aborted == nil {
		n = -1
	}
	dst = appendArrayLen(dst, n, version >= 12)
	for _, a := range p.Aborted {
		dst = binary.BigEndian.AppendUint64(dst, uint64(a.ProducerID))
		dst = appendTags(binary.BigEndian.AppendUint64(dst, uint64(a.FirstOffset)), version >= 12)
	}
	if version >= 11 {
		dst = append(dst, 0xff, 0xff, 0xff, 0xff) // no replica is preferred: -1
	}
	return dst
}

// interleave appends the pieces of dst[start:] between the cuts, with the records in between.
func (r *FetchResponse) interleave(dst []byte, start int, cuts []int, parts [][]byte) [][]byte {
	parts = slices.Grow(parts, 2*len(cuts)+1)
	for i := range r.Topics {
		for j := range r.Topics[i].Partitions {
			p := &r.Topics[i].Partitions[j]
			if p.size() == 0 {
				continue
			}
			parts = append(parts, dst[start:cuts[0]])
			start, cuts = cuts[0], cuts[1:]
			parts = append(parts, p.Records...)
			if p.Streamed > 0 {
				parts = append(parts, nil)
			}
		}
	}
	return append(parts, dst[start:])
}

func appendTags(dst []byte, flexible bool) []byte {
	if flexible {
		return append(dst, 0)
	}
	return dst
}

func appendArrayLen(dst []byte, n int, flexible bool) []byte {
	if flexible {
		return binary.AppendUvarint(dst, uint64(n)+1)
	}
	return binary.BigEndian.AppendUint32(dst, uint32(n))
}

func appendString(dst []byte, s string, flexible bool) []byte {
	if flexible {
		dst = binary.AppendUvarint(dst, uint64(len(s))+1)
	} else {
		dst = binary.BigEndian.AppendUint16(dst, uint16(len(s)))
	}
	return append(dst, s...)
}
