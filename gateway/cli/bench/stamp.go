package bench

import (
	"encoding/binary"
	"math/rand/v2"
	"time"
)

// stampBytes is the size of a stamp, and therefore the minimum size of a message body.
const stampBytes = 32

// stamp is the header at the start of each message body, in big-endian order:
//
//	 0        8         12        16        24        32
//	+--------+---------+---------+---------+---------+
//	| round  | producer| 0       | number  | time    |
//	+--------+---------+---------+---------+---------+
type stamp struct {
	round    uint64        // identifies the run and round, so that leftover messages are recognized
	producer uint32        // zero-based
	number   uint64        // zero-based sequence number within the producer
	at       time.Duration // actual or scheduled send time, relative to the start of the round
}

// put writes the stamp over the first stampBytes of a body.
func (s stamp) put(body []byte) {
	_ = body[stampBytes-1]
	binary.BigEndian.PutUint64(body, s.round)
	binary.BigEndian.PutUint32(body[8:], s.producer)
	binary.BigEndian.PutUint32(body[12:], 0)
	binary.BigEndian.PutUint64(body[16:], s.number)
	binary.BigEndian.PutUint64(body[24:], uint64(s.at))
}

// stampOf reads a body's stamp. It returns false if the body is too short.
func stampOf(body []byte) (s stamp, ok bool) {
	if len(body) < stampBytes {
		return s, false
	}
	return stamp{
		round: binary.BigEndian.Uint64(body), producer: binary.BigEndian.Uint32(body[8:]),
		number: binary.BigEndian.Uint64(body[16:]), at: time.Duration(binary.BigEndian.Uint64(body[24:])),
	}, true
}

func noise(n int) []byte {
	b := make([]byte, n)
	rand.NewChaCha8([32]byte{}).Read(b) // it cannot fail
	return b
}
