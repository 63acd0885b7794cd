package natsd

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"io/fs"
	"iter"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats-server/v2/server"
)

// The names of JetStream's folders and files.
const (
	RaftFolders       = "*/*/_js_/*"   // all Raft groups, relative to OrderDir
	StreamRaftFolders = "SYS/_js_/S-*" // stream Raft groups, relative to JetStream's folder
	StreamFolders     = "*/streams/*"  // stream stores, relative to JetStream's folder
	PeerListFile      = "peers.idx"    // in the folder of a Raft group
	IndexFile         = "index.db"     // beside the blocks of a store
)

// ParsePeerList reads a PeerListFile.
//
//	group size u32 | count u32 | peers
func ParsePeerList(list Fields) (size, count uint64, ok bool) {
	size, count = list.number(4), list.number(4)
	return size, count, len(list) > 0
}

// Store reads the stream's replica from the files of an embedded server, which NATS cannot do
// without a majority. The caller must verify each message with its own checksum.
type Store struct {
	Files  fs.FS
	Stream string // the stream's folder in Files
}

// StreamsIn yields the streams of the server with this directory, each with its metadata.
func StreamsIn(dir string) iter.Seq2[Store, map[string]string] {
	return func(yield func(Store, map[string]string) bool) {
		files := os.DirFS(filepath.Join(dir, server.JetStreamStoreDir))
		// The pattern is well formed.
		names, _ := fs.Glob(files, StreamFolders+"/"+server.JetStreamMetaFile)
		for _, name := range names {
			var config struct{ Metadata map[string]string }
			text, err := fs.ReadFile(files, name)
			if err == nil && json.Unmarshal(text, &config) == nil && !yield(Store{files, path.Dir(name)}, config.Metadata) {
				return
			}
		}
	}
}

type Visitor func(sequence uint64, message []byte) error

// EachStored visits the messages of the stream's store, which are all committed.
func (r *Store) EachStored(visit Visitor) error { return r.eachIn(r.Stream, visit) }

// EachLogged visits the messages of the stream's Raft log, which overlaps the store. Only the Raft
// log is synced before a confirm, and its last entries may not have been committed.
func (r *Store) EachLogged(visit Visitor) error {
	return r.eachIn(StreamRaftFolders, func(_ uint64, record []byte) error { return eachProposed(record, visit) })
}

// LastTerm returns the latest term in the stream's Raft log, or 0. See eachProposed for the format.
func (r *Store) LastTerm() (term uint64) {
	r.eachIn(StreamRaftFolders, func(_ uint64, record []byte) error {
		head := Fields(record)
		head.take(8)
		term = head.number(8)
		return nil
	}) // EachLogged reports unreadable blocks
	return term
}

func (r *Store) eachIn(store string, visit Visitor) error {
	for _, block := range r.Blocks(store) {
		if err := r.EachRecord(block, visit); err != nil {
			return err
		}
	}
	return nil
}

// Blocks returns the files of a store in the order of their numbers.
func (r *Store) Blocks(store string) []string {
	names, _ := fs.Glob(r.Files, store+"/msgs/*.blk") // a cluster's name has no special characters
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(len(a)-len(b), cmp.Compare(a, b)) })
	return names
}

// The two highest bits of a record's sequence mark the records that have no message.
const (
	erasedBit    = 1 << 63
	tombstoneBit = 1 << 62
)

// EachRecord visits the records of a block that have a message.
func (r *Store) EachRecord(name string, visit Visitor) error {
	return r.eachRawRecord(name, func(record Fields) error {
		sequence := record.number(8)
		record.take(8)
		record.take(record.number(2))
		if len(record) <= hashBytes || sequence&(erasedBit|tombstoneBit) != 0 {
			return nil
		}
		return visit(sequence, record[:len(record)-hashBytes])
	})
}

const (
	recordHeadBytes = 18 // from the sequence to the length of the subject
	hashBytes       = 8
)

// eachRawRecord visits all records of a block without their length prefixes. It stops at a torn
// record.
//
//	length u32 | sequence u64 | time u64 | subject (u16 length) | message | hash u64
func (r *Store) eachRawRecord(name string, visit func(record Fields) error) error {
	content, err := fs.ReadFile(r.Files, name)
	for block := Fields(content); len(block) > 0 && err == nil; {
		if record := block.take(block.number(4) - 4); len(record) >= recordHeadBytes+hashBytes {
			err = visit(record)
		}
	}
	return err
}

// PayloadMax is the maximum NATS message size. It fits the largest chunk and its headers.
const PayloadMax = 2 << 20

// eachProposed visits the stream's messages in one record of a Raft log.
//
//	record:  leader u64 | term u64 | three positions u64 | count u16 | entries (u32 length each)
//	entry:   type u8 | operation u8 | message, which may be compressed
//	message: sequence before it u64 | time u64 | subject, reply, header (u16 length each) | body (u32 length)
func eachProposed(record Fields, visit Visitor) error {
	const plainMessage, compressedMessage = 4, 14
	record.take(40)
	for range record.number(2) {
		entry := record.take(record.number(4))
		if entry.number(1) != uint64(server.EntryNormal) {
			continue
		}
		switch entry.number(1) {
		case plainMessage:
		case compressedMessage:
			if size, err := s2.DecodedLen(entry); err != nil || size > 2*PayloadMax {
				continue
			}
			entry, _ = s2.Decode(nil, entry) // nil after an error
		default:
			continue
		}
		sequence := entry.number(8) + 1
		entry.take(8)
		for range 3 {
			entry.take(entry.number(2))
		}
		if body := entry.take(entry.number(4)); len(body) > 0 {
			if err := visit(sequence, body); err != nil {
				return err
			}
		}
	}
	return nil
}

// Fields is a byte slice that is consumed as it is decoded. Reading past the end leaves it empty.
type Fields []byte

func (f *Fields) take(n uint64) (front Fields) {
	if n > uint64(len(*f)) {
		*f = nil
		return nil
	}
	front, *f = (*f)[:n], (*f)[n:]
	return front
}

// number reads a little-endian number of size bytes; past the end it is 0.
func (f *Fields) number(size uint64) uint64 {
	var b [8]byte
	copy(b[:], f.take(size))
	return binary.LittleEndian.Uint64(b[:])
}
