package logstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/logstore/object"
	"github.com/polylog-broker/polylog/logstore/record"
)

const (
	// Remote reference read-ahead doubles each time the reader consumes the prefetched data, up to
	// these limits.
	remoteRefsAhead      = 2 * maxDownloads
	remoteRefsAheadBytes = 8 * object.BlockSize
	remoteRefsAheadDepth = 6
	// remoteRefsReadBytes is the read size for listing remote references, measured in bytes of the
	// original batches.
	remoteRefsReadBytes = 4 << 20
)

// resolve returns the batch that a remote reference refers to, in the buffer's memory. It does not
// wait: its errors are those of remoteCache.get.
func (s *Store) resolve(remoteRef record.Batch, buf *Buffer) (record.Batch, error) {
	ref, depth := remoteRef.Ref(), demanded
	if buf.NoDownload {
		depth = cachedOnly
	}
	block, isOwn, err := s.packBlock(ref, depth)
	if err != nil {
		if errors.Is(err, ErrNotYet) {
			buf.remoteRefsAhead = max(buf.remoteRefsAhead, 1)
		}
		return remoteRef, err
	}
	if !isOwn && !buf.NoDownload && s.remote.noteRead(block, int(ref.Index) == len(block.batches)-1) {
		buf.remoteRefsAhead = max(buf.remoteRefsAhead, min(block.depth+1, remoteRefsAheadDepth))
	}
	original, err := originalIn(block.batches, ref)
	if err != nil {
		return remoteRef, &BucketError{ref.Pack, err}
	}
	raw := buf.take(original.Len())
	copy(raw, original.Bytes()) // the caller may modify the result
	record.SetBase(raw, remoteRef.BaseOffset(), 0)
	b, _, err := record.ParseTrusted(raw)
	return b, err
}

// packBlock returns a block from this node's own packs or from LoadPacks. Otherwise it calls
// remoteCache.get.
func (s *Store) packBlock(ref record.Ref, depth int) (block *piece, isOwn bool, err error) {
	id := pieceID{ref.Pack, int(ref.BlockPos)}
	if block = s.remote.writtenBlock(id); block != nil {
		return block, true, nil
	}
	block, err = s.remote.get(id, int64(ref.BlockSize), depth, func(ctx context.Context, p *piece) (err error) {
		p.batches, err = s.downloadBlock(ctx, ref)
		return err
	})
	return block, false, err
}

func (s *Store) downloadBlock(ctx context.Context, ref record.Ref) ([]record.Batch, error) {
	raw := make([]byte, ref.BlockSize)
	if n, err := s.requests().Get(ctx, ref.Pack, int64(ref.BlockPos), raw); err != nil {
		return nil, err
	} else if n < len(raw) {
		return nil, fmt.Errorf("%w: %d bytes are missing from the block at position %d", object.ErrDamaged, len(raw)-n, ref.BlockPos)
	}
	return parseBlock(raw, ref)
}

func parseBlock(raw []byte, ref record.Ref) (batches []record.Batch, err error) {
	for len(raw) > 0 {
		var b record.Batch
		if b, raw, err = record.Parse(raw); err != nil {
			return nil, fmt.Errorf("%w: in the block at position %d: %v", object.ErrDamaged, ref.BlockPos, err)
		}
		batches = append(batches, b)
	}
	_, err = originalIn(batches, ref)
	return batches, err
}

func originalIn(block []record.Batch, ref record.Ref) (record.Batch, error) {
	if int(ref.Index) < len(block) {
		if b := block[ref.Index]; b.Len() == int(ref.Size) && b.CRC() == ref.CRC {
			return b, nil
		}
	}
	return record.Batch{}, fmt.Errorf("%w: the block at position %d does not contain the expected batch", object.ErrDamaged, ref.BlockPos)
}

// readRemoteRefsAhead prefetches pack blocks starting at offset from. bytes is the reader's read
// size. Errors are ignored, because the reader's next read will report them.
func (s *Store) readRemoteRefsAhead(sh Shard, from int64, bytes, depth int) {
	buf := Buffer{HeadersOnly: true, remoteRefsOnly: true, Before: s.LocalFrom(sh)}
	chunk, _ := s.read(sh, from, min(min(bytes, remoteRefsAheadBytes)<<depth, remoteRefsAheadBytes), &buf)
	for _, remoteRef := range chunk.Batches[:min(len(chunk.Batches), remoteRefsAhead)] {
		_, _, err := s.packBlock(remoteRef.Ref(), depth)
		if notYet, is := errors.AsType[*NotYetError](err); err != nil && (!is || notYet.lacksFreeSpace) {
			return
		}
	}
}

// EachPacked calls f for the shard's batches that have live records and are in packs, in the order
// of their offsets, until f returns false. Name is that of the pack, and Size is a lower bound on
// the pack's size. EachPacked makes no request. Its errors are those of Read.
func (s *Store) EachPacked(ctx context.Context, sh Shard, f func(RemoteObject) bool) error {
	r := s.markedRange(sh)
	buf := Buffer{HeadersOnly: true, remoteRefsOnly: true, Before: r.To}
	// Start with one batch, because many callers want only the first.
	for bytes := 1; r.From < r.To && ctx.Err() == nil; bytes = remoteRefsReadBytes {
		chunk, more, err := s.ReadFrom(sh, r.From, bytes, &buf)
		if err != nil || !more {
			return err
		}
		for _, remoteRef := range chunk.Batches {
			ref := remoteRef.Ref()
			if !f(RemoteObject{
				Shard: sh, Range: Range{From: remoteRef.BaseOffset(), To: remoteRef.LastOffset() + 1}, Name: ref.Pack,
				Size: int64(ref.BlockPos) + int64(ref.BlockSize), Bytes: int64(ref.Size),
				Records: int64(remoteRef.Count()), MaxTime: remoteRef.MaxTimestamp(), values: int64(ref.Values), ref: &ref,
			}) {
				return nil
			}
		}
		r.From = chunk.Next
	}
	return ctx.Err()
}

// ValueBytes returns the total value size of a batch from Read, even with Buffer.HeadersOnly. A
// compressed batch counts at its stored size.
func ValueBytes(b record.Batch) int64 {
	if b.IsRemoteRef() {
		return int64(b.Ref().Values)
	}
	return valueBytes(b)
}
