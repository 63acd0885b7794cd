package object

import (
	"context"
	"fmt"
	"sort"

	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/record"
)

// verifyStep is how much Verify asks for at a time, unless a block is larger.
const verifyStep = 8 << 20

// Block is the part of an object that is downloaded and verified as one.
type Block struct {
	// First and Next are the offsets that the block covers. The blocks of an object leave no gaps,
	// but their batches may.
	First, Next int64
	Pos         int64
	Size        int
	Records     int64
	MaxTime     int64 // the newest timestamp, or -1 if no record has one
	Sum         uint32
}

// Index maps an object's offsets to its blocks. It does not change, so goroutines may share it.
type Index struct{ Blocks []Block }

// ReadIndex downloads an object's index with one request. Like all reads, it fails with the
// bucket's error, ErrDamaged or ErrVersion.
func ReadIndex(ctx context.Context, b bucket.Bucket, name string, info Info) (*Index, error) {
	if !info.isValid() {
		return nil, fmt.Errorf("%s: %w", name, errInfo)
	}
	p := make([]byte, info.IndexSize)
	if err := fetch(ctx, b, name, info.Bytes, p); err != nil {
		return nil, err
	}
	if checksum(p) != info.Sum {
		return nil, damaged(name, "its index checksum does not match the manifest")
	}
	entries, footer := p[:len(p)-footerSize], p[len(p)-footerSize:]
	if string(footer[24:]) != magic {
		return nil, damaged(name, "it has no footer")
	}
	if be.Uint32(footer[20:]) != version {
		return nil, fmt.Errorf("%s: %w", name, ErrVersion)
	}
	x := &Index{Blocks: make([]Block, 0, len(entries)/entrySize)}
	shard, first := be.Uint64(footer), int64(be.Uint64(footer[8:]))
	next, pos := first, int64(0)
	for e := entries; len(e) > 0; e = e[entrySize:] {
		block := Block{
			First: next, Next: int64(be.Uint64(e)), Pos: pos, Size: int(be.Uint32(e[24:])),
			Records: int64(be.Uint64(e[16:])), MaxTime: int64(be.Uint64(e[8:])), Sum: be.Uint32(e[28:]),
		}
		if block.Next <= block.First || block.Size < record.HeaderSize {
			return nil, damaged(name, "block %d of its index is empty", len(x.Blocks))
		}
		x.Blocks = append(x.Blocks, block)
		next, pos = block.Next, pos+int64(block.Size)
	}
	if shard != info.Shard || first != info.First || next != info.Next {
		return nil, damaged(name, "it covers offsets %d to %d of shard %d, but the manifest expects %d to %d of shard %d",
			first, next, shard, info.First, info.Next, info.Shard)
	}
	if pos != info.Bytes || int(be.Uint32(footer[16:])) != len(x.Blocks) {
		return nil, damaged(name, "its index is inconsistent with its data size of %d bytes", info.Bytes)
	}
	return x, nil
}

func fetch(ctx context.Context, b bucket.Bucket, name string, pos int64, p []byte) error {
	n, err := b.Get(ctx, name, pos, p)
	if err == nil && n < len(p) {
		return damaged(name, "it ends before byte %d", pos+int64(len(p)))
	}
	return err
}

// Find returns the first block that ends after the offset, or len(x.Blocks).
func (x *Index) Find(offset int64) int {
	return sort.Search(len(x.Blocks), func(i int) bool { return x.Blocks[i].Next > offset })
}

// FindTime returns the first block that ends after offset from and has a timestamp of ts or later,
// or len(x.Blocks).
func (x *Index) FindTime(from, ts int64) int {
	i := x.Find(from)
	for i < len(x.Blocks) && x.Blocks[i].MaxTime < ts {
		i++
	}
	return i
}

// ReadBlock downloads block i with one request, into new memory, and returns its verified batches.
func (x *Index) ReadBlock(ctx context.Context, b bucket.Bucket, name string, i int) ([]record.Batch, error) {
	p := make([]byte, x.Blocks[i].Size)
	if err := fetch(ctx, b, name, x.Blocks[i].Pos, p); err != nil {
		return nil, err
	}
	return x.parse(name, i, p, nil)
}

// parse appends the batches of block i, whose bytes are p, to batches.
func (x *Index) parse(name string, i int, p []byte, batches []record.Batch) ([]record.Batch, error) {
	block := x.Blocks[i]
	if checksum(p) != block.Sum {
		return nil, damaged(name, "the block at byte %d has the wrong checksum", block.Pos)
	}
	for end := block.First; len(p) > 0; {
		b, rest, err := record.ParseTrusted(p)
		if err != nil {
			return nil, damaged(name, "the block at byte %d: %v", block.Pos, err)
		}
		leads := i == 0 && len(p) == block.Size
		if b.LastOffset() < end || b.BaseOffset() >= block.Next || !leads && b.BaseOffset() < end {
			return nil, damaged(name, "the block at byte %d has an out-of-order batch at offset %d", block.Pos, b.BaseOffset())
		}
		batches, end, p = append(batches, b), b.LastOffset()+1, rest
	}
	return batches, nil
}

// Verify downloads a whole object, and returns nil if every block can be read.
func Verify(ctx context.Context, b bucket.Bucket, name string, info Info) error {
	x, err := ReadIndex(ctx, b, name, info)
	if err != nil {
		return err
	}
	var buf []byte
	var batches []record.Batch
	for i := 0; i < len(x.Blocks); {
		end, size := i+1, x.Blocks[i].Size
		for ; end < len(x.Blocks) && size+x.Blocks[end].Size <= verifyStep; end++ {
			size += x.Blocks[end].Size
		}
		if len(buf) < size {
			buf = make([]byte, size)
		}
		if err := fetch(ctx, b, name, x.Blocks[i].Pos, buf[:size]); err != nil {
			return err
		}
		for p := buf; i < end; i++ {
			if batches, err = x.parse(name, i, p[:x.Blocks[i].Size], batches[:0]); err != nil {
				return err
			}
			p = p[x.Blocks[i].Size:]
		}
	}
	return nil
}
