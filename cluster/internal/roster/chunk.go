package roster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/polylog-broker/polylog/logstore"
)

// A chunk is one stream message, and holds a batch of proposals from one writer.
//
//	u8  version: the highest of its proposals, at least oldestVersion
//	u8  kind
//	u16 length of the writer's name
//	u32 CRC-32C of everything else
//	u64 epoch of the writer
//	u64 number: 1, 2, 3 … within the epoch
//	u64 incarnation: a random id, which distinguishes two processes that claim the same epoch
//	    name, then the body
//
// The payload depends on the kind. A data chunk has proposals, each with a uvarint length prefix. A
// part has one piece of an oversized proposal. A join has a Member as JSON. Gone, leave and forget
// have the affected node's epoch (u64) and name. Integers are little-endian. Chunks have their own
// checksum, because NATS does not always detect corruption.
const (
	chunkVersion = logstore.ProposalVersion // highest supported version
	// oldestVersion is the lowest version that this release writes. Releases before 0.10.0 cannot
	// read it, so such a node stops instead of misreading the state that newer nodes store.
	oldestVersion = 5
	ChunkHeader   = 32
)

type Kind uint8

const (
	KindData   Kind = iota + 1
	KindPart        // a piece of a split proposal, other than the last
	KindLast        // the last piece of a split proposal
	KindJoin        // the writer begins its epoch
	KindGone        // the sender expires another writer's epoch
	KindLeave       // the writer ends its own epoch
	KindForget      // removes an offline member
	kindNamed       // a reference to a body sent outside the stream (body.go)
)

// carriesProposals reports whether this kind of chunk holds proposals, or a piece of one.
func (k Kind) carriesProposals() bool { return k >= KindData && k <= KindLast }

func (k Kind) String() string {
	switch k {
	case KindData:
		return "data"
	case KindPart, KindLast:
		return "part"
	case KindJoin:
		return "join"
	case KindGone:
		return "gone"
	case KindLeave:
		return "leave"
	case KindForget:
		return "forget"
	}
	return fmt.Sprintf("kind %d", uint8(k))
}

// Chunk is a decoded chunk. Body aliases the message.
type Chunk struct {
	Kind          Kind
	Writer        string
	Epoch, Number uint64
	Incarnation   uint64
	Body          []byte
	Named         BodyID         // identifies a body that was sent separately; Kind and Body then describe that body
	Staged        logstore.Place // location of Body, if it is staged in the log
}

// PlaceBits is the number of low bits in a proposal's number that hold its index within the chunk.
const PlaceBits = 12

// ProposalsMax limits the proposals per chunk, so that their indexes fit in PlaceBits.
const ProposalsMax = 1<<PlaceBits - 2

var CRCTable = crc32.MakeTable(crc32.Castagnoli)

var ErrBadChunk = errors.New("damaged chunk")

// BeginChunk appends a chunk header to b. The caller appends the payload and calls FinishChunk.
func BeginChunk(b []byte, k Kind, writer string, epoch, incarnation uint64) []byte {
	b = append(b, oldestVersion, byte(k))
	b = binary.LittleEndian.AppendUint16(b, uint16(len(writer)))
	b = append(b, 0, 0, 0, 0)
	b = binary.LittleEndian.AppendUint64(b, epoch)
	b = append(b, 0, 0, 0, 0, 0, 0, 0, 0)
	b = binary.LittleEndian.AppendUint64(b, incarnation)
	return append(b, writer...)
}

// RaiseVersion gives a chunk at least the version of a proposal in it. A node that cannot read the
// proposal must reject the whole chunk. If its roster recorded the chunk first, the remaining
// proposals would later be skipped as duplicates.
func RaiseVersion(chunk []byte, version int) { chunk[0] = max(chunk[0], byte(version)) }

func FinishChunk(b []byte, number uint64) {
	binary.LittleEndian.PutUint64(b[16:], number)
	binary.LittleEndian.PutUint32(b[4:], chunkSum(b))
}

func chunkSum(b []byte) uint32 {
	return crc32.Update(crc32.Checksum(b[:4], CRCTable), CRCTable, b[8:])
}

// VersionError means that another node wrote data in a format that this release does not support.
type VersionError struct {
	What      string
	Got, Know int
}

func (e *VersionError) Error() string {
	return fmt.Sprintf("%s has format version %d, but this release supports version %d; upgrade this node", e.What, e.Got, e.Know)
}

// ParseChunk decodes and verifies a chunk. It fails with a *VersionError or ErrBadChunk.
func ParseChunk(b []byte) (c Chunk, err error) {
	if err := checkChunk(b); err != nil {
		return c, err
	}
	if b[0] < 1 || b[0] > chunkVersion {
		return c, &VersionError{"a chunk of the replicated log", int(b[0]), chunkVersion}
	}
	switch c = SplitChunk(b); {
	case c.Kind < KindData || c.Kind > kindNamed:
		err = &VersionError{"the chunk type", int(c.Kind), int(kindNamed)}
	case c.Kind == kindNamed:
		err = c.parseName()
	}
	return c, err
}

// checkChunk verifies the checksum, and that the header is complete.
func checkChunk(b []byte) error {
	if len(b) < ChunkHeader {
		return fmt.Errorf("%w: %d bytes is too short for the header", ErrBadChunk, len(b))
	}
	if got, want := chunkSum(b), binary.LittleEndian.Uint32(b[4:]); got != want {
		return fmt.Errorf("%w: CRC mismatch: computed %08x, stored %08x", ErrBadChunk, got, want)
	}
	if n := int(binary.LittleEndian.Uint16(b[2:])); len(b) < ChunkHeader+n {
		return fmt.Errorf("%w: invalid node name length %d in a chunk of %d bytes", ErrBadChunk, n, len(b)-ChunkHeader)
	}
	return nil
}

// SplitChunk reads the header of a chunk that checkChunk accepts.
func SplitChunk(b []byte) Chunk {
	u, end := binary.LittleEndian, ChunkHeader+int(binary.LittleEndian.Uint16(b[2:]))
	return Chunk{
		Kind: Kind(b[1]), Writer: string(b[ChunkHeader:end]), Body: b[end:],
		Epoch: u.Uint64(b[8:]), Number: u.Uint64(b[16:]), Incarnation: u.Uint64(b[24:]),
	}
}

// Proposals calls f for each proposal of a data chunk, with its position, until f fails.
func (c *Chunk) Proposals(f func(place, at int, proposal []byte) error) error {
	b := c.Body
	for place := 1; len(b) > 0; place++ {
		n, k := binary.Uvarint(b)
		if k <= 0 || n > uint64(len(b)-k) || place > ProposalsMax {
			return fmt.Errorf("%w: proposal %d is truncated, or the chunk has too many proposals", ErrBadChunk, place)
		}
		end := k + int(n)
		if err := f(place, len(c.Body)-len(b)+k, b[k:end:end]); err != nil {
			return err
		}
		b = b[end:]
	}
	return nil
}

// AppendAbout appends the epoch and name of the node that a gone, leave or forget chunk affects.
func AppendAbout(b []byte, name string, epoch uint64) []byte {
	return append(binary.LittleEndian.AppendUint64(b, epoch), name...)
}

func parseTarget(body []byte) (name string, epoch uint64, err error) {
	if len(body) < 9 {
		return "", 0, fmt.Errorf("%w: %d bytes are too few for a node's name and epoch", ErrBadChunk, len(body))
	}
	return string(body[8:]), binary.LittleEndian.Uint64(body), nil
}
