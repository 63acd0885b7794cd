package record

import "encoding/binary"

// SetBase overwrites the base offset and partition leader epoch of the batch at the start of raw.
// The CRC covers neither. The caller must own raw and have parsed it. base must not be negative,
// and the last offset must not overflow.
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

// Detach clears the producer fields and transactional flag of the batch at the start of raw,
// extends it to offset last, and updates the CRC. The caller must own raw and have parsed it. last
// must be at least the batch's last offset, and less than 2^31 above its base.
func Detach(raw []byte, last int64) {
	h := decodeHeader(raw)
	h.ProducerID, h.ProducerEpoch, h.BaseSequence = -1, -1, -1
	h.Attributes &^= transactionalBit
	h.LastOffsetDelta = int32(last - h.BaseOffset)
	h.seal(raw[:h.Size])
}
