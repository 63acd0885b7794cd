package record

import "encoding/binary"

// SetBase gives the batch at the start of raw its place in the log: base offset and partition
// leader epoch, in place. Neither is under the CRC. The caller has parsed raw and owns it, and
// knows that base is not negative and that base plus the last offset delta fits.
func SetBase(raw []byte, base int64, leaderEpoch int32) {
	_ = raw[HeaderSize-1]
	binary.BigEndian.PutUint64(raw[posBase:], uint64(base))
	binary.BigEndian.PutUint32(raw[posLeaderEpoch:], uint32(leaderEpoch))
}

// SetLogAppendTime makes ts the time of all records of the batch at the start of raw, in place, and
// corrects the CRC. The records need not be decompressed: readers take the time from the header.
// The caller has parsed raw and owns it.
func SetLogAppendTime(raw []byte, ts int64) {
	binary.BigEndian.PutUint16(raw[posAttributes:], be16(raw, posAttributes)|logAppendTimeBit)
	SetMaxTimestamp(raw, ts)
}

// SetMaxTimestamp sets the largest timestamp in the header of the batch at the start of raw, in
// place, and corrects the CRC. The caller has parsed raw and owns it.
func SetMaxTimestamp(raw []byte, ts int64) {
	raw = raw[:lengthEnd+int(be32(raw, posLength))]
	binary.BigEndian.PutUint64(raw[posMaxTimestamp:], uint64(ts))
	binary.BigEndian.PutUint32(raw[posCRC:], checksum(raw))
}

// Detach takes the batch at the start of raw from its producer and its transaction, lets it cover
// the offsets up to last, and corrects the CRC. The caller has parsed raw and owns it, and knows
// that last is not below the batch's last offset and less than 2^31 above its base.
func Detach(raw []byte, last int64) {
	h := decodeHeader(raw)
	h.ProducerID, h.ProducerEpoch, h.BaseSequence = -1, -1, -1
	h.Attributes &^= transactionalBit
	h.LastOffsetDelta = int32(last - h.BaseOffset)
	h.seal(raw[:h.Size])
}
