package session

import (
	"fmt"
	"sort"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/internal/loglimit"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Backlog limits how far a session or a shared subscription may lag in a shard. It counts all
// records, including those that match no filter. A zero field means no limit.
type Backlog struct {
	Time    time.Duration
	Bytes   int64
	Records int
}

// horizon is the first offset of a shard within Backlog.Time and Backlog.Bytes. Finding it requires
// a scan of the shard's index, so all readers share the result for a while.
type horizon struct {
	mu    sync.Mutex
	first int64
	until time.Time // when first must be measured again
}

const (
	horizonLife = time.Second
	horizonRest = 20 // a slow scan's result is cached for this many times the scan's duration
)

// withinBacklog returns the first offset, from the given one on, that the backlog limits allow.
func (v *View) withinBacklog(sh logstore.Shard, from int64) (int64, error) {
	limit := v.opts.Limits.Backlog
	if limit == (Backlog{}) {
		return from, nil
	}
	stored, end, err := v.store.Bounds(sh)
	if err != nil || from >= end {
		return from, err
	}
	var first int64
	if limit.Records > 0 {
		first = v.startOfNewest(sh, int64(limit.Records), from, end)
	}
	if limit.Time > 0 || limit.Bytes > 0 {
		first, err = v.advanceHorizon(sh, first)
	}
	if err != nil || first <= stored {
		return from, err // the reader reports what retention has removed
	}
	return max(from, first), nil
}

// startOfNewest returns the lowest offset that leaves at most n records before end, or 0 if from
// already does. Deleted offsets do not count.
func (v *View) startOfNewest(sh logstore.Shard, n, from, end int64) int64 {
	isWithin := func(skipped int) bool {
		live, _ := v.store.LiveBetween(sh, from+int64(skipped), end) // a deleted topic has none
		return live <= n
	}
	if end-from <= n || isWithin(0) {
		return 0
	}
	return from + int64(sort.Search(int(end-n-from), isWithin))
}

// advanceHorizon moves a shard's horizon to at least the given offset, and returns it.
func (v *View) advanceHorizon(sh logstore.Shard, least int64) (int64, error) {
	found, _ := v.horizons.LoadOrStore(sh, new(horizon))
	h, limit := found.(*horizon), v.opts.Limits.Backlog
	h.mu.Lock()
	defer h.mu.Unlock()
	h.first = max(h.first, least)
	begun := v.opts.Now()
	if begun.Before(h.until) {
		return h.first, nil
	}
	keep := logstore.Retention{Below: h.first, MaxBytes: limit.Bytes}
	if limit.Time > 0 {
		keep.Before = begun.Add(-limit.Time).UnixMilli()
	}
	first, err := v.store.FirstKept(v.ctx, sh, keep)
	if err == nil {
		h.first, h.until = first, begun.Add(max(horizonLife, horizonRest*v.opts.Now().Sub(begun)))
	}
	return h.first, err
}

func (v *View) forgetDeletedHorizons() {
	for sh := range v.horizons.Range {
		if _, _, err := v.store.Bounds(sh.(logstore.Shard)); err != nil {
			v.horizons.Delete(sh)
		}
	}
}

// The causes of a loss, as they are logged.
const (
	beyondBacklog = "they are beyond the limits mqtt.backlog_*"
	leftTheLog    = "retention or an AMQP consumer has removed them"
	// These two losses are not reported as incidents; see overtaken.go.
	leftWhileOffline = leftTheLog + ", whether or not they were for this client"
	notForIt         = beyondBacklog + ", and none was for this client"
)

// loss is a range of records that a reader has to skip.
type loss struct {
	topic   string
	records int64
	cause   string
}

// lossLog rate-limits the log lines about one reader, because a slow reader loses records
// continuously.
type lossLog struct{ loglimit.Limiter }

const lossLogEvery = time.Minute

// note counts a loss, unless it is empty, and logs it.
func (log *lossLog) note(v *View, namespace string, l loss, reader func() string) {
	if l.records == 0 {
		return
	}
	v.noteMiss(namespace, l, reader)
	if l.cause == beyondBacklog {
		v.topics.NoteIncident(topic.IncidentSlowSubscriber, namespace, l.topic, l.records, reader)
	}
	v.overtaken.Add(1)
	v.skipped.Add(l.records)
	if log.Due(time.UnixMilli(v.now()), lossLogEvery) {
		v.opts.log.Warnf("%s skipped %d records of topic '%s': %s", reader(), l.records, l.topic, l.cause)
	}
}

// lose reports a loss of the session. The caller holds s.mu.
func (s *Session) lose(l loss) {
	s.losses.note(s.v, s.id.namespace(), l, func() string { return fmt.Sprintf("client %.64q", s.id.client()) })
}

func (g *group) lose(l loss) {
	g.losses.note(g.v, g.namespace, l, func() string { return fmt.Sprintf("subscription %.128q", g.name) })
}

func (f *feed) lose(l loss) {
	f.losses.note(f.v, f.namespace, l, func() string { return "the connected subscribers" })
}
