package session

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// While sessions are offline, a node reads their busy shards once in the background, and records
// where each of their filters matches. A returning session then reads only those ranges. The index
// is only an in-memory optimization: without it, a session reads the backlog using summaries.

const (
	indexSample     = 256     // one in this many publishes marks its topic as busy
	indexPages      = 128     // pages per shard in one round
	indexRanges     = 16      // ranges per filter; beyond that, the closest ranges are merged
	indexFiltersMax = 1 << 18 // per node
	indexLevelBytes = 200     // maximum memory per level of a filter
	indexPause      = 50 * time.Millisecond
	// indexRelist is how many records per subscription are indexed before the subscriptions are listed
	// again. The cost of listing per record is thus independent of the number of subscriptions.
	indexRelist = 4
)

// offlineIndexes holds a node's indexes, and the topics that may need one.
type offlineIndexes struct {
	byShard sync.Map // logstore.Shard to *offlineIndex
	work    chan struct{}

	mu   sync.Mutex
	busy map[*topic.Topic]struct{}
}

// offlineIndex says where the filters of offline sessions may match in a shard. Only the goroutine
// of indexBacklogs changes it.
type offlineIndex struct {
	mu        sync.Mutex
	end       int64 // the records before this offset are indexed
	byPattern map[string]*matchRanges

	filters  trie[matchRanges]
	relistAt int64
}

// matchRanges is sorted, and holds every offset before offlineIndex.end that a filter matches.
type matchRanges []logstore.Range

func (m *matchRanges) add(offset int64) {
	rs := *m
	if last := len(rs) - 1; last >= 0 && offset-rs[last].To < blockRecords {
		rs[last].To = offset + 1
		return
	}
	if rs = append(rs, logstore.Range{From: offset, To: offset + 1}); len(rs) > indexRanges {
		closest := 1
		for i := 2; i < len(rs); i++ {
			if rs[i].From-rs[i-1].To < rs[closest].From-rs[closest-1].To {
				closest = i
			}
		}
		rs[closest-1].To = rs[closest].To
		rs = slices.Delete(rs, closest, closest+1)
	}
	*m = rs
}

// nextMatches returns the first subrange of a range in which any of the patterns may match. If
// there is none, it returns an empty range at the end.
func (x *offlineIndexes) nextMatches(sh logstore.Shard, patterns []string, within logstore.Range) logstore.Range {
	found, ok := x.byShard.Load(sh)
	if !ok || len(patterns) == 0 {
		return within
	}
	index := found.(*offlineIndex)
	index.mu.Lock()
	defer index.mu.Unlock()
	next := logstore.Range{From: index.end, To: within.To}
	for _, pattern := range patterns {
		ranges := index.byPattern[pattern]
		if ranges == nil {
			return within
		}
		i := slices.IndexFunc(*ranges, func(r logstore.Range) bool { return r.To > within.From })
		if i >= 0 && (*ranges)[i].From < next.From {
			next = (*ranges)[i]
		}
	}
	return logstore.Range{From: max(within.From, min(next.From, within.To)), To: min(next.To, within.To)}
}

// notePublished counts stored messages. The topic is that of the last message.
func (v *View) notePublished(t *topic.Topic, messages int64) {
	if n := v.published.Add(messages); n%indexSample < messages && t != nil {
		v.indexes.noteBusy(t)
	}
}

func (x *offlineIndexes) noteBusy(t *topic.Topic) {
	x.mu.Lock()
	x.busy[t] = struct{}{}
	x.mu.Unlock()
	select {
	case x.work <- struct{}{}:
	default:
	}
}

// indexBacklogs keeps the indexes of the busy topics up to date until the view is closed.
func (v *View) indexBacklogs() {
	x := &v.indexes
	for v.pause(indexPause) {
		select {
		case <-v.ctx.Done():
			return
		case <-x.work:
		}
		x.mu.Lock()
		busy := slices.Collect(maps.Keys(x.busy))
		clear(x.busy)
		x.mu.Unlock()
		if !v.anyUnder(duePrefix) {
			continue
		}
		for _, t := range busy {
			for _, sh := range t.Shards {
				if v.extendIndex(source{shard: sh, topic: t.Name, of: t}) {
					x.noteBusy(t)
				}
			}
		}
	}
}

// extendIndex indexes some pages of a shard, and reports whether more follow. It stops at an error,
// which a session will also get when it reads there.
func (v *View) extendIndex(src source) (more bool) {
	end, err := v.end(src.shard)
	if err != nil || end < blockRecords {
		return false
	}
	found, _ := v.indexes.byShard.LoadOrStore(src.shard, new(offlineIndex))
	index := found.(*offlineIndex)
	if end >= index.relistAt {
		v.listOfflineFilters(index, src, end)
	}
	if len(index.byPattern) == 0 {
		return false
	}
	index.skipTo(min(v.store.LocalFrom(src.shard), end))
	var p page
	var matched []*matchRanges
	for range indexPages {
		if index.end >= end || v.read(src, index.end, &p) != nil || p.next <= index.end {
			return false
		}
		index.mu.Lock()
		for i := range p.entries {
			matched = index.filters.match(matched[:0], p.entries[i].Topic)
			for _, ranges := range matched {
				ranges.add(p.entries[i].offset)
			}
		}
		index.end = p.next
		index.mu.Unlock()
	}
	return true
}

// skipTo marks all records up to an offset as possible matches for every filter, so that indexing
// downloads nothing.
func (x *offlineIndex) skipTo(offset int64) {
	if offset <= x.end {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, ranges := range x.byPattern {
		ranges.add(x.end)
		(*ranges)[len(*ranges)-1].To = offset
	}
	x.end = offset
}

// listOfflineFilters gives an index the filters of the sessions that are offline now. An index that
// had none begins at the lowest of their cursors.
func (v *View) listOfflineFilters(index *offlineIndex, src source, end int64) {
	first, _, err := v.store.Bounds(src.shard)
	rs, rulesErr := v.rules()
	if cmp.Or(err, rulesErr) != nil {
		return
	}
	wanted, lowest, fresh := map[string]struct{}{}, end, len(index.byPattern) == 0
	index.relistAt = end + blockRecords
	for id, f := range v.subscriptionsTo(src.of, rs) {
		index.relistAt += indexRelist
		if s, _ := v.stored(id); f.share == "" && s != nil && s.owner == "" {
			wanted[f.pattern] = struct{}{}
			if fresh {
				lowest = min(lowest, v.lowestOfSession(id, src.shard, 0))
			}
		}
	}
	capacity := indexFiltersMax - v.indexes.filterCount()
	index.mu.Lock()
	defer index.mu.Unlock()
	if fresh {
		index.end, index.byPattern = max(first, lowest), map[string]*matchRanges{}
	}
	for pattern := range index.byPattern {
		if _, ok := wanted[pattern]; !ok {
			delete(index.byPattern, pattern)
			index.filters.remove(pattern)
		}
	}
	for pattern := range wanted {
		if index.byPattern[pattern] != nil {
			continue
		}
		if capacity--; capacity < 0 || v.store.Memory().AdmitState(indexLevelBytes*(1+strings.Count(pattern, "/"))) != nil {
			return
		}
		ranges := &matchRanges{{To: index.end}} // the filter may match any record that is indexed already
		index.byPattern[pattern], index.filters.node(pattern).value = ranges, ranges
	}
}

func (x *offlineIndexes) filterCount() (n int) {
	for _, index := range x.byShard.Range {
		n += len(index.(*offlineIndex).byPattern)
	}
	return n
}

// forgetUnusedIndexes drops the indexes of deleted shards, and all if no session is offline.
func (v *View) forgetUnusedIndexes() {
	unused := !v.anyUnder(duePrefix)
	for sh := range v.indexes.byShard.Range {
		if unused || v.isDeleted(sh.(logstore.Shard)) {
			v.indexes.byShard.Delete(sh)
		}
	}
}
