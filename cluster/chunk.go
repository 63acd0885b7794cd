package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/polylog-broker/polylog/logstore"
)

// A chunk is one message of the stream: proposals of one writer, gathered.
//
//	u8  version: the highest of its proposals, at least 1
//	u8  kind
//	u16 length of the writer's name
//	u32 CRC-32C of everything else
//	u64 epoch of the writer
//	u64 number: 1, 2, 3 … within the epoch
//	u64 incarnation of the writer: drawn by its process, so that two that think to have the same epoch are told apart
//	    name, then the body
//
// The body of data is proposals, each behind its length (uvarint); of a part, a piece of one
// proposal that is too large for a message; of join, a member's description (JSON); of gone, leave
// and forget, the name (to its end) of whom they are about behind the epoch (u64). Numbers are
// little-endian. The server notices damage to a stored message only sometimes, so the chunk has a
// checksum of its own.
const (
	chunkVersion = logstore.ProposalVersion // the highest that this program reads
	chunkHeader  = 32
)

type kind uint8

const (
	kindData   kind = iota + 1
	kindPart        // not the last piece
	kindLast        // the last piece
	kindJoin        // the writer begins its epoch
	kindGone        // a writer's epoch is over, its sender says
	kindLeave       // the writer's own epoch is over
	kindForget      // a writer that has left is no member any more
	kindNamed       // it stands for a chunk that travels beside the stream (body.go)
)

func (k kind) carriesProposals() bool { return k >= kindData && k <= kindLast }

func (k kind) String() string {
	switch k {
	case kindData:
		return "data"
	case kindPart, kindLast:
		return "part"
	case kindJoin:
		return "join"
	case kindGone:
		return "gone"
	case kindLeave:
		return "leave"
	case kindForget:
		return "forget"
	}
	return fmt.Sprintf("kind %d", uint8(k))
}

// chunk is a chunk as it is read. body points into the message.
type chunk struct {
	kind          kind
	writer        string
	epoch, number uint64
	incarnation   uint64
	body          []byte
	named         bodyID         // if it came as a name; kind and body are then those of what it stands for
	staged        logstore.Place // of body, if the log has it staged
}

// proposalsMax bounds the proposals of a chunk: their numbers in the replicated log are that of the
// chunk and their place in it (see numbering.go).
const proposalsMax = 1<<placeBits - 2

var crcTable = crc32.MakeTable(crc32.Castagnoli)

var errBadChunk = errors.New("damaged chunk")

// beginChunk appends an unfinished header; what follows is the body.
func beginChunk(b []byte, k kind, writer string, epoch, incarnation uint64) []byte {
	b = append(b, 1, byte(k))
	b = binary.LittleEndian.AppendUint16(b, uint16(len(writer)))
	b = append(b, 0, 0, 0, 0)
	b = binary.LittleEndian.AppendUint64(b, epoch)
	b = append(b, 0, 0, 0, 0, 0, 0, 0, 0)
	b = binary.LittleEndian.AppendUint64(b, incarnation)
	return append(b, writer...)
}

// raiseVersion gives a chunk at least the version of a proposal in it. A node that cannot read the
// proposal must stop before the chunk: once its roster has counted the chunk, it would skip the
// rest as a repetition.
func raiseVersion(chunk []byte, version int) { chunk[0] = max(chunk[0], byte(version)) }

// finishChunk gives a chunk its number and its checksum.
func finishChunk(b []byte, number uint64) {
	binary.LittleEndian.PutUint64(b[16:], number)
	binary.LittleEndian.PutUint32(b[4:], chunkSum(b))
}

func chunkSum(b []byte) uint32 {
	return crc32.Update(crc32.Checksum(b[:4], crcTable), crcTable, b[8:])
}

// VersionError means that another node of the cluster writes what this program does not know.
type VersionError struct {
	What      string
	Got, Know int
}

func (e *VersionError) Error() string {
	return fmt.Sprintf("%s has version %d, this program knows %d; update this node", e.What, e.Got, e.Know)
}

// parseChunk reads a chunk: a *VersionError, or errBadChunk.
func parseChunk(b []byte) (c chunk, err error) {
	if err := checkChunk(b); err != nil {
		return c, err
	}
	if b[0] < 1 || b[0] > chunkVersion {
		return c, &VersionError{"a chunk of the replicated log", int(b[0]), chunkVersion}
	}
	switch c = splitChunk(b); {
	case c.kind < kindData || c.kind > kindNamed:
		err = &VersionError{"a kind of chunk", int(c.kind), int(kindNamed)}
	case c.kind == kindNamed:
		err = c.parseName()
	}
	return c, err
}

// checkChunk verifies the checksum, and that the header is whole.
func checkChunk(b []byte) error {
	if len(b) < chunkHeader {
		return fmt.Errorf("%w: %d bytes are less than its header", errBadChunk, len(b))
	}
	if got, want := chunkSum(b), binary.LittleEndian.Uint32(b[4:]); got != want {
		return fmt.Errorf("%w: its CRC is %08x, stored %08x", errBadChunk, got, want)
	}
	if n := int(binary.LittleEndian.Uint16(b[2:])); len(b) < chunkHeader+n {
		return fmt.Errorf("%w: a name of %d bytes in %d", errBadChunk, n, len(b)-chunkHeader)
	}
	return nil
}

// splitChunk reads the header of a chunk that checkChunk accepts.
func splitChunk(b []byte) chunk {
	u, end := binary.LittleEndian, chunkHeader+int(binary.LittleEndian.Uint16(b[2:]))
	return chunk{
		kind: kind(b[1]), writer: string(b[chunkHeader:end]), body: b[end:],
		epoch: u.Uint64(b[8:]), number: u.Uint64(b[16:]), incarnation: u.Uint64(b[24:]),
	}
}

// proposals calls f for each proposal of a data chunk, with its position in the body, until f
// fails.
func (c *chunk) proposals(f func(place, at int, proposal []byte) error) error {
	b := c.body
	for place := 1; len(b) > 0; place++ {
		n, k := binary.Uvarint(b)
		if k <= 0 || n > uint64(len(b)-k) || place > proposalsMax {
			return fmt.Errorf("%w: proposal %d is cut off, or one too many", errBadChunk, place)
		}
		end := k + int(n)
		if err := f(place, len(c.body)-len(b)+k, b[k:end:end]); err != nil {
			return err
		}
		b = b[end:]
	}
	return nil
}

// about is whom a chunk of kind gone, leave or forget is about.
func appendAbout(b []byte, name string, epoch uint64) []byte {
	return append(binary.LittleEndian.AppendUint64(b, epoch), name...)
}

func parseAbout(body []byte) (name string, epoch uint64, err error) {
	if len(body) < 9 {
		return "", 0, fmt.Errorf("%w: %d bytes are too few for a node's name and epoch", errBadChunk, len(body))
	}
	return string(body[8:]), binary.LittleEndian.Uint64(body), nil
}
