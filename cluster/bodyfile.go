package cluster

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"time"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// A file of bodies is a sequence of records. Each begins at a multiple of recordAlign, so that a torn
// write cannot damage a record that was synced before.
//
//	u32 length of the body
//	u32 seal: CRC-32C of the order's identity, the length and the body's checksum
//	    the body, then zeros
//
// Files are written again from their beginning, and a scan then meets the remains of older records.
// The seal keeps it from taking a client's bytes in those, or a body of another order, for a record.
const (
	recordAlign  = 4 << 10
	recordHeader = 8
	bodySuffix   = ".body"
)

// bodyFile is an open file of bodies.
type bodyFile struct {
	vfs.File
	path  string
	end   int64     // where the next record goes
	live  int       // bodies in it that are not freed
	freed time.Time // when it became a spare
}

func recordSize(bodyBytes int) int {
	return (recordHeader + bodyBytes + recordAlign - 1) &^ (recordAlign - 1)
}

// sealOf returns the seal for a record, of which it reads the first 16 bytes.
func sealOf(identity string, record []byte) uint32 {
	sum := crc32.Update(crc32.Checksum([]byte(identity), crcTable), crcTable, record[:4])
	return crc32.Update(sum, crcTable, record[recordHeader+4:recordHeader+8])
}

func appendRecord(b []byte, identity string, body []byte) []byte {
	at := len(b)
	b = binary.LittleEndian.AppendUint64(b, uint64(len(body)))
	b = append(b, body...)
	binary.LittleEndian.PutUint32(b[at+4:], sealOf(identity, b[at:]))
	return append(b, make([]byte, at+recordSize(len(body))-len(b))...)
}

// scan calls found for each sound record, with the body's place. It passes over everything else.
func (f *bodyFile) scan(identity string, found func(b body, at int64)) error {
	size, err := f.Size()
	if err != nil {
		return err
	}
	content := make([]byte, size)
	if _, err := f.ReadAt(content, 0); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	for at := 0; at+recordHeader+chunkHeader <= len(content); {
		record, step := content[at:], recordAlign
		length := int64(binary.LittleEndian.Uint32(record))
		if length <= int64(len(record)-recordHeader) && binary.LittleEndian.Uint32(record[4:]) == sealOf(identity, record) {
			if b, err := parseBody(record[recordHeader : recordHeader+length]); err == nil {
				found(b, int64(at+recordHeader))
				step = recordSize(len(b.bytes))
			}
		}
		at += step
	}
	return nil
}

// read returns the body at a place.
func (f *bodyFile) read(at int64, length int) (body, error) {
	b := make([]byte, length)
	if n, err := f.ReadAt(b, at); n < length {
		return body{}, err
	}
	return parseBody(b)
}
