package roster

import (
	"encoding/binary"
	"fmt"

	"github.com/polylog-broker/polylog/logstore"
)

// JetStream writes each byte of the stream twice on every node. So a large chunk is sent outside
// the stream, as a body that each node stores once, and only a reference to it (its name) goes
// through the stream.
//
// A body is a chunk with bodyMark added to its kind. Each process numbers its bodies separately
// from its other chunks. A reference is a chunk of kindNamed, with this content:
//
//	u64 number of the body
//	u32 checksum of the body
//	u8  kind of the body, without the mark
//	    the body's content, if the writer gave up waiting for a majority
const (
	bodyMark  = 64
	nameBytes = 13
)

// BodyID identifies a body. Its content never changes.
type BodyID struct {
	Incarnation, Number uint64
	Sum                 uint32
}

const bodyIDBytes = 20

func (id BodyID) String() string { return fmt.Sprintf("%016x-%d", id.Incarnation, id.Number) }

func (id BodyID) Append(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(b, id.Incarnation)
	b = binary.LittleEndian.AppendUint64(b, id.Number)
	return binary.LittleEndian.AppendUint32(b, id.Sum)
}

// CutBodyID reads the id at the front of a message.
func CutBodyID(b []byte) (id BodyID, rest []byte, ok bool) {
	if len(b) < bodyIDBytes {
		return id, nil, false
	}
	u := binary.LittleEndian
	return BodyID{u.Uint64(b), u.Uint64(b[8:]), u.Uint32(b[16:])}, b[bodyIDBytes:], true
}

// Body is a body whose checksum has been verified.
type Body struct {
	ID      BodyID
	Writer  string
	epoch   uint64
	Kind    Kind           // without bodyMark
	Bytes   []byte         // as it is sent and stored
	Content []byte         // the part of Bytes after the header
	Staged  logstore.Place // location of Content, if it is staged in the log
}

// FinishBody turns an unfinished chunk of a writer into a body, in place.
func FinishBody(b []byte, number uint64) Body {
	b[1] += bodyMark
	FinishChunk(b, number)
	return bodyOf(b, SplitChunk(b))
}

// ParseBody verifies a body. It ignores the version, which the reference repeats.
func ParseBody(b []byte) (Body, error) {
	if err := checkChunk(b); err != nil {
		return Body{}, err
	}
	c := SplitChunk(b)
	if !(c.Kind - bodyMark).carriesProposals() {
		return Body{}, fmt.Errorf("%w: expected a large batch, got a chunk of type %v", ErrBadChunk, c.Kind)
	}
	return bodyOf(b, c), nil
}

func bodyOf(b []byte, c Chunk) Body {
	id := BodyID{c.Incarnation, c.Number, binary.LittleEndian.Uint32(b[4:])}
	return Body{ID: id, Writer: c.Writer, epoch: c.Epoch, Kind: c.Kind - bodyMark, Bytes: b, Content: c.Body}
}

// Name returns the reference chunk that represents the body in the stream. The caller must call
// FinishChunk.
func (b *Body) Name() []byte {
	name := make([]byte, 0, ChunkHeader+len(b.Writer)+nameBytes)
	name = BeginChunk(name, kindNamed, b.Writer, b.epoch, b.ID.Incarnation)
	RaiseVersion(name, int(b.Bytes[0]))
	name = binary.LittleEndian.AppendUint64(name, b.ID.Number)
	name = binary.LittleEndian.AppendUint32(name, b.ID.Sum)
	return append(name, byte(b.Kind))
}

// parseName decodes a reference chunk in place, giving it the kind and id of its body.
func (c *Chunk) parseName() error {
	if len(c.Body) < nameBytes || !Kind(c.Body[12]).carriesProposals() {
		return fmt.Errorf("%w: invalid reference to a large batch", ErrBadChunk)
	}
	c.Named = BodyID{c.Incarnation, binary.LittleEndian.Uint64(c.Body), binary.LittleEndian.Uint32(c.Body[8:])}
	c.Kind, c.Body = Kind(c.Body[12]), c.Body[nameBytes:]
	return nil
}

func (c *Chunk) IsNamed() bool { return c.Named != BodyID{} }

// LacksBody reports whether the chunk is a reference whose body is not loaded yet.
func (c *Chunk) LacksBody() bool { return c.IsNamed() && len(c.Body) == 0 }

// noteNamed returns the operation that marks this chunk's body as its writer's latest one.
func (c *Chunk) noteNamed() logstore.Op {
	return logstore.Put(NamedPrefix+c.Writer, c.Named.Append(nil))
}

// IsDecided reports whether it is certain that no later entry than those applied to s refers to the
// body. A writer sends references in order, and only during its epoch.
func IsDecided(s *logstore.Store, b *Body) bool {
	raw, _ := s.Get(WriterPrefix + b.Writer)
	w, err := ParseWriter(raw)
	switch {
	case err != nil || w.Epoch < b.epoch: // this log has not applied the writer's join yet
		return false
	case w.Epoch > b.epoch || w.Incarnation != b.ID.Incarnation || !w.Live:
		return true
	}
	raw, _ = s.Get(NamedPrefix + b.Writer)
	latest, _, ok := CutBodyID(raw)
	return ok && latest.Incarnation == b.ID.Incarnation && latest.Number >= b.ID.Number
}
