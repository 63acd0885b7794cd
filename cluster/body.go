package cluster

import (
	"encoding/binary"
	"fmt"

	"github.com/polylog-broker/polylog/logstore"
)

// JetStream writes each byte of the stream twice on every node. So a large chunk travels beside the
// stream, as a body that each node stores once, and only its name goes through the stream.
//
// A body is a chunk whose kind has bodyMark added, and whose number counts the bodies of its
// writer's process. A name is a chunk of kindNamed, with this content:
//
//	u64 number of the body
//	u32 checksum of the body
//	u8  kind of the body, without the mark
//	    the body's content, if the writer gave up waiting for a majority
const (
	bodyMark  = 64
	nameBytes = 13
)

// bodyID identifies a body. Its content never changes.
type bodyID struct {
	incarnation, number uint64
	sum                 uint32
}

const bodyIDBytes = 20

func (id bodyID) String() string { return fmt.Sprintf("%016x-%d", id.incarnation, id.number) }

func (id bodyID) append(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(b, id.incarnation)
	b = binary.LittleEndian.AppendUint64(b, id.number)
	return binary.LittleEndian.AppendUint32(b, id.sum)
}

// cutBodyID reads the id at the front of a message.
func cutBodyID(b []byte) (id bodyID, rest []byte, ok bool) {
	if len(b) < bodyIDBytes {
		return id, nil, false
	}
	u := binary.LittleEndian
	return bodyID{u.Uint64(b), u.Uint64(b[8:]), u.Uint32(b[16:])}, b[bodyIDBytes:], true
}

// body is a body whose checksum has been verified.
type body struct {
	id      bodyID
	writer  string
	epoch   uint64
	kind    kind           // without the mark
	bytes   []byte         // as it is sent and stored
	content []byte         // the part of bytes behind the header
	staged  logstore.Place // of content, if that lies in a segment of the open log
}

// finishBody turns an unfinished chunk of a writer into a body, in place.
func finishBody(b []byte, number uint64) body {
	b[1] += bodyMark
	finishChunk(b, number)
	return bodyOf(b, splitChunk(b))
}

// parseBody verifies a body. It ignores the version, which the name repeats.
func parseBody(b []byte) (body, error) {
	if err := checkChunk(b); err != nil {
		return body{}, err
	}
	c := splitChunk(b)
	if !(c.kind - bodyMark).carriesProposals() {
		return body{}, fmt.Errorf("%w: a chunk of %v is no body", errBadChunk, c.kind)
	}
	return bodyOf(b, c), nil
}

func bodyOf(b []byte, c chunk) body {
	id := bodyID{c.incarnation, c.number, binary.LittleEndian.Uint32(b[4:])}
	return body{id: id, writer: c.writer, epoch: c.epoch, kind: c.kind - bodyMark, bytes: b, content: c.body}
}

// name returns the unfinished chunk that stands for the body in the stream.
func (b *body) name() []byte {
	name := make([]byte, 0, chunkHeader+len(b.writer)+nameBytes)
	name = beginChunk(name, kindNamed, b.writer, b.epoch, b.id.incarnation)
	raiseVersion(name, int(b.bytes[0]))
	name = binary.LittleEndian.AppendUint64(name, b.id.number)
	name = binary.LittleEndian.AppendUint32(name, b.id.sum)
	return append(name, byte(b.kind))
}

// parseName turns a chunk of kindNamed into the chunk that it stands for.
func (c *chunk) parseName() error {
	if len(c.body) < nameBytes || !kind(c.body[12]).carriesProposals() {
		return fmt.Errorf("%w: it does not name a body", errBadChunk)
	}
	c.named = bodyID{c.incarnation, binary.LittleEndian.Uint64(c.body), binary.LittleEndian.Uint32(c.body[8:])}
	c.kind, c.body = kind(c.body[12]), c.body[nameBytes:]
	return nil
}

func (c *chunk) isNamed() bool { return c.named != bodyID{} }

// lacksBody reports whether the chunk's content must still be looked up by its name.
func (c *chunk) lacksBody() bool { return c.isNamed() && len(c.body) == 0 }

// noteNamed returns the operation that records a name as its writer's latest.
func (c *chunk) noteNamed() logstore.Op {
	return logstore.Put(namedPrefix+c.writer, c.named.append(nil))
}

// isDecided reports whether no name of a body can come after what a log has applied. A writer names
// its bodies in the order of their numbers, and only while its epoch lasts.
func isDecided(s *logstore.Store, b *body) bool {
	raw, _ := s.Get(writerPrefix + b.writer)
	w, err := parseWriter(raw)
	switch {
	case err != nil || w.epoch < b.epoch: // this log has not applied the writer's join yet
		return false
	case w.epoch > b.epoch || w.incarnation != b.id.incarnation || !w.live:
		return true
	}
	raw, _ = s.Get(namedPrefix + b.writer)
	latest, _, ok := cutBodyID(raw)
	return ok && latest.incarnation == b.id.incarnation && latest.number >= b.id.number
}
