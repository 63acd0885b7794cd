package polylog

import (
	"math"
	"time"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/stream"
)

// A call that scans messages stops at the first of these limits, and returns a cursor. The node
// keeps no state between calls, so a client cancels a long search by not calling again.
const (
	scanRecordsMax = 200_000
	scanBytesMax   = 64 << 20
	scanTime       = time.Second
	// scanPartitionsMax keeps the parameter next within the limit of a request's header.
	scanPartitionsMax = 1000
)

// bound tracks how much a call may still read.
type bound struct {
	records, bytes int64
	recordsMax     int64
	until          time.Time
}

func readBound(p *httpcall.Parameters) *bound {
	return &bound{recordsMax: p.Number("scan", 1, scanRecordsMax, scanRecordsMax), until: time.Now().Add(scanTime)}
}

// spend counts a record, and reports whether the call may read another.
func (b *bound) spend(bytes int) bool {
	b.records, b.bytes = b.records+1, b.bytes+int64(bytes)
	return b.records < b.recordsMax && b.bytes < scanBytesMax && time.Now().Before(b.until)
}

// Scanned is the progress of a call that scans messages.
type Scanned struct {
	Scanned   int64  `json:"scanned"`   // records scanned by this call
	Remaining int64  `json:"remaining"` // records left for further calls
	Done      bool   `json:"done"`
	Next      string `json:"next"` // the value of the parameter "next" for the following call
}

// scan selects the messages that a call scans.
type scan struct {
	*bound
	partition int // a negative value means all partitions
	backward  bool
	start     target // where a forward scan starts or a backward scan ends; nil means the whole partition
	next      string // the cursor, which overrides start
	state     queue.State
}

func readScan(p *httpcall.Parameters) *scan {
	return &scan{bound: readBound(p), partition: int(p.Number("partition", 0, math.MaxInt32, -1)), next: p.Text("next")}
}

// merged scans all partitions together, in timestamp order. goOn may stop the scan before it
// reaches its limit.
func (s *scan) merged(b *browser, match func(*stream.Message) bool, found func(*stream.Message), goOn func() bool) (Scanned, error) {
	return s.run(b, func(left []logstore.Range) error {
		search := stream.Search{
			Store: b.Store, Topic: b.topic, Left: left, Backward: s.backward, Found: found,
			Match:  func(m *stream.Message) bool { return s.hasState(b, m) && match(m) },
			Passed: func(bytes int) bool { return s.spend(bytes) && goOn() },
		}
		return search.Run(b.Ctx)
	})
}

// each scans forward, one partition after another, until visit returns false. It reads each message
// only once.
func (s *scan) each(b *browser, visit func(*stream.Message) bool) (Scanned, error) {
	return s.run(b, func(left []logstore.Range) (err error) {
		for part, goOn := 0, true; goOn && err == nil && part < len(left); part++ {
			left[part].From, err = stream.Scan(b.Ctx, b.Store, b.topic, part, left[part], func(m *stream.Message) bool {
				goOn = !s.hasState(b, m) || visit(m)
				goOn = s.spend(len(m.Record.Value)) && goOn
				return goOn
			})
		}
		return err
	})
}

func (s *scan) hasState(b *browser, m *stream.Message) bool {
	return s.state == "" || b.layouts[m.Partition].At(m.Offset).State == s.state
}

// run calls read with the offset range of each partition, and reports how much of the ranges read
// left unscanned.
func (s *scan) run(b *browser, read func(left []logstore.Range) error) (done Scanned, err error) {
	first, end := 0, len(b.topic.Shards)
	if s.partition >= 0 {
		first, end = s.partition, s.partition+1
	}
	if err := checkPartition(b.topic, s.partition); err != nil {
		return done, err
	}
	if end-first > scanPartitionsMax {
		return done, api.BadRequest("'partition' is missing: '%s' has more than %d partitions", b.topic.Name, scanPartitionsMax)
	}
	left := make([]logstore.Range, len(b.topic.Shards))
	if err = s.setRanges(b, left[first:end], first); err == nil {
		err = read(left)
	}
	var next []int64
	for i, r := range left[first:end] {
		done.Remaining += b.live(first+i, r)
		if s.backward {
			next = append(next, r.To)
		} else {
			next = append(next, r.From)
		}
	}
	done.Scanned, done.Done, done.Next = s.records, done.Remaining == 0, formatOffsets(next)
	return done, err
}

// setRanges sets the offset ranges to scan in the partitions numbered first and higher.
func (s *scan) setRanges(b *browser, left []logstore.Range, first int) (err error) {
	shards := b.topic.Shards[first : first+len(left)]
	var starts []int64
	if s.next != "" {
		starts, err = b.parseOffsets(shards, "next", s.next)
	}
	if s.next == "" && s.start != nil {
		starts = make([]int64, len(shards))
		err = b.Store.SearchEach(shards, func(i int) (err error) {
			starts[i], err = s.start(b.call, shards[i])
			return err
		})
	}
	if err != nil {
		return err
	}
	for i := range left {
		r := b.readable[first+i]
		if starts != nil && s.backward {
			r.To = min(max(starts[i], r.From), r.To)
		} else if starts != nil {
			r.From = min(max(starts[i], r.From), r.To)
		}
		left[i] = s.narrow(&b.layouts[first+i], r)
	}
	return nil
}

// narrow trims the ends of a range that have no message in the requested state.
func (s *scan) narrow(layout *queue.Layout, r logstore.Range) logstore.Range {
	if s.state == "" {
		return r
	}
	hull := logstore.Range{From: r.From, To: r.From}
	for run := range layout.Runs(r) {
		if run.State != s.state {
			continue
		}
		if hull.From == hull.To {
			hull.From = run.From
		}
		hull.To = run.To
	}
	return hull
}
