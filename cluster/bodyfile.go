package cluster

import (
	"encoding/binary"
	"hash/crc32"
	"strings"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// A file of bodies is a sequence of records. Each begins at a multiple of recordAlign, so that a
// torn write cannot damage a record that was synced before.
//
//	u32 length of the body
//	u32 seal: CRC-32C of the replicated log's identity, the length and the body's checksum
//	    the body
//
// A hard-linked log segment holds the same records, interleaved with log entries. Body files are
// reused, so a scan can meet stale data. The seal prevents it from mistaking a client's payload, or
// another cluster's body, for a record.
const (
	recordAlign  = logstore.StageAlign
	recordHeader = 8
	bodySuffix   = ".body"
	linkSuffix   = ".link"
)

type bodyFile struct {
	vfs.File
	path  string
	end   int64     // where the next record goes
	live  int       // number of bodies in the file that are not freed
	begun time.Time // when this process created the file
	freed time.Time // when the file became a spare
	// segment is the id of the log segment that this file is a hard link to, or 0.
	segment uint64
	failed  atomic.Bool // a write or sync failed, so the file is not written again
}

// isLink reports whether the file is or was a segment of the log, and must never be written.
func (f *bodyFile) isLink() bool { return strings.HasSuffix(f.path, linkSuffix) }

func recordSize(bodyBytes int) int {
	return (recordHeader + bodyBytes + recordAlign - 1) &^ (recordAlign - 1)
}

// sealOf computes a record's seal. It needs only the first eight bytes of body.
func sealOf(identity string, length uint32, body []byte) uint32 {
	sealed := append(binary.LittleEndian.AppendUint32([]byte(identity), length), body[4:8]...)
	return crc32.Checksum(sealed, roster.CRCTable)
}

func recordHead(identity string, body []byte) []byte {
	length := uint32(len(body))
	return binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(nil, length), sealOf(identity, length, body))
}

// appendRecord appends a record, padded with zeros to recordAlign.
func appendRecord(b []byte, identity string, body []byte) []byte {
	b = append(append(b, recordHead(identity, body)...), body...)
	return append(b, make([]byte, recordSize(len(body))-recordHeader-len(body))...)
}

// scan calls found with each valid body and its file position. It skips all other data.
func (f *bodyFile) scan(identity string, found func(b roster.Body, at int64)) error {
	size, err := f.Size()
	if err != nil {
		return err
	}
	head := make([]byte, recordHeader+8)
	for at := int64(0); at+recordHeader+roster.ChunkHeader <= size; {
		if n, err := f.ReadAt(head, at); n < len(head) {
			return err
		}
		length, seal, step := binary.LittleEndian.Uint32(head), binary.LittleEndian.Uint32(head[4:]), recordAlign
		if length >= roster.ChunkHeader && length <= natsd.PayloadMax && seal == sealOf(identity, length, head[recordHeader:]) {
			if b, err := f.read(at+recordHeader, int(length)); err == nil {
				found(b, at+recordHeader)
				step = recordSize(int(length))
			}
		}
		at += int64(step)
	}
	return nil
}

func (f *bodyFile) read(at int64, length int) (roster.Body, error) {
	raw := make([]byte, length)
	if n, err := f.ReadAt(raw, at); n < length {
		return roster.Body{}, err
	}
	return roster.ParseBody(raw)
}
