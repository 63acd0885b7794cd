package cluster

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats-server/v2/server"
)

// The names of JetStream's folders and files.
const (
	raftFolders       = "*/*/_js_/*"   // of all Raft groups, from OrderDir
	streamRaftFolders = "SYS/_js_/S-*" // of the streams' Raft groups, from JetStream's folder
	streamFolders     = "*/streams/*"  // of the streams' stores, from JetStream's folder
	peerListFile      = "peers.idx"    // in the folder of a Raft group
	indexFile         = "index.db"     // beside the blocks of a store
)

// parsePeerList reads a peerListFile.
//
//	group size u32 | count u32 | peers
func parsePeerList(list fields) (size, count uint64, ok bool) {
	size, count = list.number(4), list.number(4)
	return size, count, len(list) > 0
}

// replica reads the copy of the stream in the files of an embedded server. NATS offers no
// way to do that without a majority, so this file knows its formats; the tests hold them to the
// version in go.mod. Nothing read here is trusted before the chunk's own checksum has been checked.
type replica struct {
	numbering
	files  fs.FS
	stream string // its folder in files
}

// findReplica returns a data directory's copy of the replicated log with this identity, or nil.
func findReplica(dir, identity string) *replica {
	files := os.DirFS(filepath.Join(OrderDir(dir), server.JetStreamStoreDir))
	names, _ := fs.Glob(files, streamFolders+"/"+server.JetStreamMetaFile) // the pattern is well formed
	for _, name := range names {
		var config struct{ Metadata map[string]string }
		text, err := fs.ReadFile(files, name)
		if err != nil || json.Unmarshal(text, &config) != nil || config.Metadata[metaIdentity] != identity {
			continue
		}
		if base, err := strconv.ParseUint(config.Metadata[metaBase], 10, 64); err == nil {
			return &replica{numbering{base}, files, path.Dir(name)}
		}
	}
	return nil
}

// visitor is called with a message and its sequence.
type visitor func(sequence uint64, message []byte) error

// eachStored visits the messages of the stream's store, which are all committed.
func (r *replica) eachStored(visit visitor) error { return r.eachIn(r.stream, visit) }

// eachLogged visits the messages of the stream's Raft log, which overlaps the store. Only the Raft
// log is synced before a confirm, and its last entries may not have been committed.
func (r *replica) eachLogged(visit visitor) error {
	return r.eachIn(streamRaftFolders, func(_ uint64, record []byte) error { return eachProposed(record, visit) })
}

// lastTerm returns the latest term in the stream's Raft log, or 0. See eachProposed for the format.
func (r *replica) lastTerm() (term uint64) {
	r.eachIn(streamRaftFolders, func(_ uint64, record []byte) error {
		head := fields(record)
		head.take(8)
		term = head.number(8)
		return nil
	}) // eachLogged reports a block that is unreadable
	return term
}

func (r *replica) eachIn(store string, visit visitor) error {
	for _, block := range r.blocks(store) {
		if err := r.eachRecord(block, visit); err != nil {
			return err
		}
	}
	return nil
}

// latest returns the last whole chunk up to a sequence in the stream's store, or sequence 0. r may
// be nil, and the server may be running.
func (r *replica) latest(upTo uint64) (sequence uint64, last chunk) {
	if r == nil || upTo == 0 {
		return 0, last
	}
	for _, block := range slices.Backward(r.blocks(r.stream)) {
		err := r.eachRecord(block, func(at uint64, message []byte) error {
			if c, err := parseChunk(message); err == nil && at <= upTo {
				sequence, last = at, c
			}
			return nil
		})
		if err != nil || sequence != 0 { // a block that was trimmed meanwhile has none before it
			break
		}
	}
	return sequence, last
}

// blocks returns the files of a store in the order of their numbers.
func (r *replica) blocks(store string) []string {
	names, _ := fs.Glob(r.files, store+"/msgs/*.blk") // a cluster's name has no special characters
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(len(a)-len(b), cmp.Compare(a, b)) })
	return names
}

// The two highest bits of a record's sequence mark the records that have no message.
const (
	erasedBit    = 1 << 63
	tombstoneBit = 1 << 62
)

// eachRecord visits the records of a block that have a message.
func (r *replica) eachRecord(name string, visit visitor) error {
	return r.eachRawRecord(name, func(record fields) error {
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

// eachRawRecord visits all records of a block without their length, up to its end or a torn record.
//
//	length u32 | sequence u64 | time u64 | subject (u16 length) | message | hash u64
func (r *replica) eachRawRecord(name string, visit func(record fields) error) error {
	content, err := fs.ReadFile(r.files, name)
	for block := fields(content); len(block) > 0 && err == nil; {
		if record := block.take(block.number(4) - 4); len(record) >= recordHeadBytes+hashBytes {
			err = visit(record)
		}
	}
	return err
}

// eachProposed visits the stream's messages in one record of a Raft log.
//
//	record:  leader u64 | term u64 | three positions u64 | count u16 | entries (u32 length each)
//	entry:   type u8 | operation u8 | message, which may be compressed
//	message: sequence before it u64 | time u64 | subject, reply, header (u16 length each) | body (u32 length)
func eachProposed(record fields, visit visitor) error {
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
			if size, err := s2.DecodedLen(entry); err != nil || size > 2*payloadMax {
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

// fields are bytes that are read from the front. Reading past their end empties them.
type fields []byte

func (f *fields) take(n uint64) (front fields) {
	if n > uint64(len(*f)) {
		*f = nil
		return nil
	}
	front, *f = (*f)[:n], (*f)[n:]
	return front
}

// number reads a little-endian number of size bytes; past the end it is 0.
func (f *fields) number(size uint64) uint64 {
	var b [8]byte
	copy(b[:], f.take(size))
	return binary.LittleEndian.Uint64(b[:])
}
