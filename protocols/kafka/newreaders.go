package kafka

import (
	"context"
	"time"
)

// A client that reads a partition to its end expects every record that was confirmed before it
// began. A node may lag, or be cut off without knowing it yet, so it catches up before it reports a
// high watermark to a new reader. The reader's later fetches need no round trip.

const (
	// readerIdle is well above the pause between the fetches of a consumer that keeps polling.
	readerIdle = 2 * time.Second
	// newReaderWait limits the catch-up. A node notices within about this time that it is cut off.
	newReaderWait = 2 * time.Second
)

// readerPosition is where and when a connection's last fetch of a partition ended.
type readerPosition struct {
	offset int64
	at     time.Time
}

// catchUpForNewReaders catches up if the fetch starts on a partition, rewinds or follows a pause.
// If that fails, it marks those partitions as unsure.
func (f *fetch) catchUpForNewReaders() {
	s, conn := f.call.server, f.call.conn
	if !s.isClustered() {
		return
	}
	var isNew []bool
	idleBefore := time.Now().Add(-s.opts.readerIdle)
	for i := range f.targets {
		if t := &f.targets[i]; t.watch == nil || t.watch.last.at.Before(idleBefore) || t.offset < t.watch.last.offset {
			if isNew == nil {
				isNew = make([]bool, len(f.targets))
			}
			isNew[i], t.watch = true, nil // forces a read, even if the growth is not marked yet
		}
	}
	if isNew == nil {
		return
	}
	ctx, cancel := context.WithTimeout(conn.ctx, newReaderWait)
	defer cancel()
	if s.isCutOff() || conn.successors() != nil || s.catchUp(ctx) != nil {
		f.reader.unsure = isNew
	} else {
		f.reader.current.Store(true)
	}
}

func (r *fetchReader) isUnsure(target int) bool { return target < len(r.unsure) && r.unsure[target] }

// hideEnd keeps a client from mistaking the end of this node's log for the end of the partition.
// Local records stay readable, but clients stop at the record before the high watermark, so the
// high watermark is raised by one. A fetch with no records left is refused.
func (r *fetchResult) hideEnd(offset int64) {
	switch {
	case r.code != codeNone:
	case r.passed || offset >= min(r.end, r.high):
		r.refuseAtEnd()
	case r.sent > 0:
		r.high++
	}
}

// refuseAtEnd sends the client to another node. It omits the high watermark, because librdkafka
// reports the end of the partition if that equals its offset, even with an error.
func (r *fetchResult) refuseAtEnd() {
	*r = fetchResult{code: codeNotLeaderOrFollower, high: -1, start: -1}
}

// rememberPositions records where the next fetch continues. An unsure reader remains new.
func (f *fetch) rememberPositions() {
	now := time.Now()
	f.endWatching(now)
	for i := range f.targets {
		switch t, r := &f.targets[i], &f.results[i]; {
		case t.watch == nil:
		case f.reader.isUnsure(i):
			t.watch.last = readerPosition{}
		case r.shard != 0:
			t.watch.last = readerPosition{max(t.offset, r.next), now}
		}
	}
}
