package record

import (
	"encoding/binary"
	"math"
)

// remoteRefCodec marks a remote reference. An unused attribute bit would be unsafe, because
// producers can set those. Parse refuses the codec, so no remote reference can come from a client.
const remoteRefCodec = 7

// Ref is the payload of a remote reference. It says where in the bucket the original batch lies.
type Ref struct {
	Pack      string // the object's name
	BlockPos  uint32 // where the block begins in the pack
	BlockSize uint32
	Index     uint32 // index of the batch in the block
	Size      uint32 // size of the original batch
	CRC       uint32 // CRC of the original batch
	Values    uint32 // bytes of the records' values
}

func (r *Ref) numbers() [6]*uint32 {
	return [...]*uint32{&r.BlockPos, &r.BlockSize, &r.Index, &r.Size, &r.CRC, &r.Values}
}

// RemoteRef returns a batch that has b's header, and the reference in place of the records.
func (b Batch) RemoteRef(r Ref) Batch {
	raw := appendHeaderCapacity(nil)
	for _, n := range r.numbers() {
		raw = binary.AppendUvarint(raw, uint64(*n))
	}
	h := decodeHeader(b.raw)
	h.Attributes |= remoteRefCodec
	return h.seal(append(raw, r.Pack...))
}

// IsRemoteRef reports whether the batch refers to a batch in a pack. Iterating over a remote
// reference fails.
func (b Batch) IsRemoteRef() bool { return b.Codec() == remoteRefCodec }

// Ref returns the payload of a remote reference.
func (b Batch) Ref() Ref {
	r, _ := parseRef(b.Payload()) // ParseLogged has checked it
	return r
}

func parseRef(p []byte) (r Ref, ok bool) {
	for _, field := range r.numbers() {
		v, n := binary.Uvarint(p)
		if n <= 0 || v > math.MaxUint32 {
			return Ref{}, false
		}
		*field, p = uint32(v), p[n:]
	}
	r.Pack = string(p)
	return r, len(p) > 0 && HeaderSize <= r.Size && r.Size <= r.BlockSize && r.BlockSize <= MaxBatchSize
}

// ParseLogged is Parse for the bytes of the log and of its proposals, where a batch may be a remote
// reference. It must never get a client's bytes: a forged remote reference could name the records
// of another vhost.
func ParseLogged(b []byte) (batch Batch, rest []byte, err error) {
	if batch, rest, err = cut(b, true); err == nil {
		err = batch.VerifyCRC()
	}
	if err != nil {
		return Batch{}, nil, err
	}
	if batch.IsRemoteRef() {
		if _, ok := parseRef(batch.Payload()); !ok {
			return Batch{}, nil, failure(ErrMalformed, batch.BaseOffset(), "the stub has an invalid pack reference")
		}
	}
	return batch, rest, nil
}
