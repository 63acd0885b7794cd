package topic

import (
	"sync/atomic"

	"github.com/polylog-broker/polylog/logstore/direct"
)

// writtenTally counts the bytes for direct topics by their path: the bucket or the log.
type writtenTally [len(direct.Tally{})]atomic.Int64

func (w *writtenTally) load() (all direct.Tally) {
	for way := range w {
		all[way] = w[way].Load()
	}
	return all
}

// CountWritten counts bytes that a client has sent to a direct topic. It takes no lock.
func (t *Topic) CountWritten(way direct.Way, bytes int) {
	v := t.versions
	if v == nil {
		return
	}
	if v.written.Load() == nil { // most topics never need this tally
		v.written.CompareAndSwap(nil, new(writtenTally))
	}
	v.written.Load()[way].Add(int64(bytes))
	v.catalog.totals.written[way].Add(int64(bytes))
}

// Written returns what CountWritten has counted for all versions of the topic.
func (t *Topic) Written() direct.Tally {
	if t.versions == nil || t.versions.written.Load() == nil {
		return direct.Tally{}
	}
	return t.versions.written.Load().load()
}

// Written returns what CountWritten has counted since the catalog was opened.
func (c *Catalog) Written() direct.Tally { return c.totals.written.load() }
