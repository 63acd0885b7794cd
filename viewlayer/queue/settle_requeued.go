package queue

import (
	"cmp"
	"container/heap"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
)

// requeuedRecord is the in-memory form of an index record of requeued messages.
type requeuedRecord struct {
	rec   int64 // its offset in the index topic
	spans []claims.Span
	begun bool // marks the temporary remainder of a record during pick
}

// requeuedSet holds a partition's requeued messages, ordered by offset. Queue.mu guards it.
type requeuedSet struct {
	heap requeuedHeap
	n    int64              // offsets in all spans
	recs map[int64]struct{} // index offsets of the heap's records, to prevent duplicates
	seen int                // heap index at which sample resumes
}

// requeuedTo returns the requeued messages of a partition. Queue.mu is held.
func (q *Queue) requeuedTo(part int) *requeuedSet {
	for len(q.requeued) <= part {
		q.requeued = append(q.requeued, &requeuedSet{})
	}
	return q.requeued[part]
}

func (s *requeuedSet) size() int64   { return s.n }
func (s *requeuedSet) isEmpty() bool { return len(s.heap) == 0 }

func (s *requeuedSet) add(r *requeuedRecord) {
	if _, there := s.recs[r.rec]; there || len(r.spans) == 0 {
		return
	}
	if s.recs == nil {
		s.recs = map[int64]struct{}{}
	}
	s.recs[r.rec] = struct{}{}
	heap.Push(&s.heap, r)
	s.n += size(r.spans)
}

// pick returns the spans of the n lowest offsets in order, and removes their records from the set.
// The caller must add back any records or remainders that it does not take.
func (s *requeuedSet) pick(n int64) (spans []claims.Span, from []*requeuedRecord) {
	begun := 0 // number of temporary remainders in the heap
	for n > 0 && len(s.heap) > 0 && (len(from) < pickedMax || s.heap[0].begun) {
		r := heap.Pop(&s.heap).(*requeuedRecord)
		if r.begun {
			begun--
		} else {
			from = append(from, r)
		}
		sp := r.spans[0]
		end := min(sp.End, sp.First+n) // no other record has an offset within this span
		spans = append(spans, claims.Span{First: sp.First, End: end, Acquired: sp.Acquired, Failed: sp.Failed})
		n -= end - sp.First
		if rest := spansFrom(r.spans, end); len(rest) > 0 {
			heap.Push(&s.heap, &requeuedRecord{rec: r.rec, spans: rest, begun: true})
			begun++
		}
	}
	if begun > 0 {
		s.heap = slices.DeleteFunc(s.heap, func(r *requeuedRecord) bool { return r.begun })
		heap.Init(&s.heap)
	}
	for _, r := range from {
		s.n -= size(r.spans)
		delete(s.recs, r.rec)
	}
	if len(s.heap) == 0 {
		s.recs = nil
	}
	return spans, from
}

// pickRedeliveries is like pick, but skips the leading records whose first message was never
// delivered.
func (s *requeuedSet) pickRedeliveries(n int64) (spans []claims.Span, from []*requeuedRecord) {
	isRedelivery := func(r *requeuedRecord) bool { return r.spans[0].Acquired > 0 }
	if !slices.ContainsFunc(s.heap, isRedelivery) {
		return nil, nil
	}
	var skipped []*requeuedRecord
	for !isRedelivery(s.heap[0]) {
		r := heap.Pop(&s.heap).(*requeuedRecord)
		s.n, skipped = s.n-size(r.spans), append(skipped, r)
		delete(s.recs, r.rec)
	}
	spans, from = s.pick(n)
	for _, r := range skipped {
		s.add(r)
	}
	return spans, from
}

// sample returns the index offsets of up to n records. Successive calls cycle through the set.
func (s *requeuedSet) sample(n int) (recs []int64) {
	for range min(n, len(s.heap)) {
		if s.seen >= len(s.heap) {
			s.seen = 0
		}
		recs = append(recs, s.heap[s.seen].rec)
		s.seen++
	}
	return recs
}

// forget removes the records with the given index offsets.
func (s *requeuedSet) forget(recs []int64) {
	for _, rec := range recs {
		delete(s.recs, rec)
	}
	s.n = 0
	s.heap = slices.DeleteFunc(s.heap, func(r *requeuedRecord) bool {
		_, stays := s.recs[r.rec]
		if stays {
			s.n += size(r.spans)
		}
		return !stays
	})
	heap.Init(&s.heap)
}

// pickedMax bounds the records of one pick: each is a condition of a transaction.
const pickedMax = 256

// spansFrom returns the part of spans that begins at offset cut.
func spansFrom(spans []claims.Span, cut int64) []claims.Span {
	for i, sp := range spans {
		if sp.End <= cut {
			continue
		}
		if sp.First >= cut {
			return spans[i:]
		}
		return append([]claims.Span{{First: cut, End: sp.End, Acquired: sp.Acquired, Failed: sp.Failed}}, spans[i+1:]...)
	}
	return nil
}

func size(spans []claims.Span) (n int64) {
	for _, sp := range spans {
		n += sp.End - sp.First
	}
	return n
}

// drop empties the set and returns its records.
func (s *requeuedSet) drop() []*requeuedRecord {
	rs := s.heap
	*s = requeuedSet{}
	return rs
}

type requeuedHeap []*requeuedRecord

func (h requeuedHeap) Len() int           { return len(h) }
func (h requeuedHeap) Less(i, j int) bool { return h[i].spans[0].First < h[j].spans[0].First }
func (h requeuedHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *requeuedHeap) Push(x any)        { *h = append(*h, x.(*requeuedRecord)) }
func (h *requeuedHeap) Pop() any {
	old := *h
	r := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	return r
}

// liveRequeued returns the requeue records of a partition, lowest offset first.
func (q *Queue) liveRequeued(part int) []*requeuedRecord {
	q.mu.Lock()
	records := slices.Clone(q.requeued[part].heap)
	q.mu.Unlock()
	records = slices.DeleteFunc(records, func(r *requeuedRecord) bool { return !q.v.isRecordLive(r.rec) })
	slices.SortFunc(records, func(a, b *requeuedRecord) int { return cmp.Compare(a.spans[0].First, b.spans[0].First) })
	return records
}
