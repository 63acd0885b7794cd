package logstore

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/record"
)

// A pack has a block for each shard, and a merge works on one shard. So merges that read their own
// blocks would make a request for each. Instead, the blocks of several merges are loaded together.

const (
	// loadsAtOnce is how many requests load packs at a time. Most packs are small.
	loadsAtOnce = 16
	// loadGap is the largest gap between two blocks that is downloaded to save a second request.
	loadGap = 256 << 10
	// loadBlocks limits the blocks loaded per shard, because small blocks have a high memory
	// overhead.
	loadBlocks = 16 << 10
)

// PackLoad asks for the oldest batches that a shard has in packs.
type PackLoad struct {
	Shard Shard
	Bytes int64 // stop after the batch that reaches this total
	// Before is the offset at which the batches end. LoadPacks lowers it if it skips some batches.
	Before int64
}

// span is the part of a pack that one request reads.
type span struct {
	blocks   []record.Ref // sorted by position
	from, to uint32
}

// LoadPacks prefetches the requested batches with one request per pack, and keeps them in memory
// until release is called. It returns nil if they are all cached already, or if memory is short. It
// stops silently at the first error, which a later read will report. It is not safe for concurrent
// use.
func (s *Store) LoadPacks(ctx context.Context, loads []PackLoad) (release func()) {
	loaded, missing, bytes := map[pieceID]*piece{}, map[pieceID]record.Ref{}, 0
	for i := range loads {
		for id, ref := range s.blocksOf(ctx, &loads[i]) {
			// Hold a reference to a cached block, because new packs may evict it.
			if block, _, err := s.packBlock(ref, cachedOnly); err == nil {
				loaded[id], bytes = block, bytes+int(ref.BlockSize)
			} else {
				missing[id] = ref
			}
		}
	}
	spans := spansOf(slices.Collect(maps.Values(missing)))
	for _, sp := range spans {
		bytes += int(sp.to-sp.from) + len(sp.blocks)*pieceOverhead
	}
	memory := s.opts.Memory.Account(budget.ReadAhead, nil)
	if len(spans) == 0 || s.opts.Bucket == nil || !memory.TrySet(bytes) {
		return nil
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	got := make([][]*piece, len(spans))
	InParallel(nil, loadsAtOnce, len(spans), func(i int) {
		if got[i] = s.loadSpan(ctx, spans[i]); got[i] == nil {
			stop()
		}
	})
	for _, block := range slices.Concat(got...) {
		loaded[block.id] = block
	}
	s.remote.keepLoaded(loaded)
	return func() {
		s.remote.keepLoaded(nil)
		memory.Set(0)
	}
}

func (s *Store) blocksOf(ctx context.Context, l *PackLoad) map[pieceID]record.Ref {
	blocks, bytes := map[pieceID]record.Ref{}, int64(0)
	_ = s.EachPacked(ctx, l.Shard, func(b RemoteObject) bool { // the merge will report errors
		id := pieceID{b.Name, int(b.ref.BlockPos)}
		_, isKnown := blocks[id]
		if b.To > l.Before || !isKnown && (bytes >= l.Bytes || len(blocks) == loadBlocks) {
			l.Before = min(l.Before, b.From)
			return false
		}
		if !isKnown {
			blocks[id], bytes = *b.ref, bytes+int64(b.ref.BlockSize)
		}
		return true
	})
	return blocks
}

// spansOf coalesces nearby blocks of each pack into ranged reads. The gaps add at most 25% to the
// bytes read.
func spansOf(blocks []record.Ref) (spans []span) {
	slices.SortFunc(blocks, func(a, b record.Ref) int {
		return cmp.Or(cmp.Compare(a.Pack, b.Pack), cmp.Compare(a.BlockPos, b.BlockPos))
	})
	var spare int64
	for _, b := range blocks {
		spare += int64(b.BlockSize) / 4
	}
	for i, b := range blocks {
		if i > 0 && b.Pack == blocks[i-1].Pack {
			last := &spans[len(spans)-1]
			if gap := int64(b.BlockPos) - int64(last.to); gap >= 0 && gap <= min(spare, loadGap) {
				last.blocks, last.to, spare = append(last.blocks, b), b.BlockPos+b.BlockSize, spare-gap
				continue
			}
		}
		spans = append(spans, span{[]record.Ref{b}, b.BlockPos, b.BlockPos + b.BlockSize})
	}
	return spans
}

func (s *Store) loadSpan(ctx context.Context, sp span) (blocks []*piece) {
	if ctx.Err() != nil {
		return nil
	}
	transfer := bucket.UntilStalled(ctx, downloadStall)
	defer transfer.End()
	raw := make([]byte, sp.to-sp.from)
	if n, err := s.requests().Get(transfer, sp.blocks[0].Pack, int64(sp.from), raw); err != nil || n < len(raw) {
		return nil
	}
	s.remote.noteLoad(len(raw))
	for _, ref := range sp.blocks {
		batches, err := parseBlock(raw[ref.BlockPos-sp.from:][:ref.BlockSize], ref)
		if err != nil {
			return nil
		}
		blocks = append(blocks, &piece{id: pieceID{ref.Pack, int(ref.BlockPos)}, batches: batches})
	}
	return blocks
}

func (c *remoteCache) keepLoaded(blocks map[pieceID]*piece) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.loaded = blocks
}

func (c *remoteCache) noteLoad(bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stats.Downloads++
	c.stats.DownloadedBytes += int64(bytes)
}
