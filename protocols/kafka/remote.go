package kafka

import (
	"errors"
	"sync/atomic"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// This file handles requests for records in the bucket. A request that waits for the bucket blocks
// neither its other partitions nor other clients.

const (
	// mostWatched bounds the downloads that wake one fetch. Its next read finds any others.
	mostWatched = 16
	// mostSearchingRemote bounds the searches by time that may wait for the bucket.
	mostSearchingRemote = 16
)

// noteRemote reports whether a read has only started a download. The partition's response then has
// no records, unless the download finishes while the fetch waits.
func (r *fetchReader) noteRemote(err error) bool {
	notYet, is := errors.AsType[*logstore.NotYetError](err)
	if !is {
		return false
	}
	if len(r.downloads) < mostWatched {
		r.downloads = append(r.downloads, notYet.Ready)
	}
	return true
}

// watchDownloads wakes the fetch when a download of its last read ends, until stop is called.
func (f *fetch) watchDownloads(ended chan struct{}) (stop func()) {
	if len(f.reader.downloads) == 0 {
		return func() {}
	}
	stopped := make(chan struct{})
	for _, ready := range f.reader.downloads {
		go func() {
			select {
			case <-ready:
				wake(ended)
			case <-stopped:
			}
		}()
	}
	return func() { close(stopped) }
}

// tieredOffset resolves the special ListOffsets timestamps that ask where the bucket's records end.
func (s *Server) tieredOffset(t *topic.Topic, partition int32, b bounds, asked int64) (offset int64, found bool, err error) {
	floor := s.opts.Store.Floor(t.Shards[partition])
	moves, _ := t.Tiering(s.opts.Defaults)
	switch {
	case floor > b.first && asked == timeLatestTiered:
		return floor - 1, true, nil
	case floor > b.first:
		return floor, true, nil
	case asked == timeLatestTiered, asked == timeEarliestPending && !moves:
		return -1, false, nil
	}
	offset, err = s.earliest(t, partition, b)
	return offset, true, err
}

// timeSearch is a search by time in one partition of a ListOffsets request.
type timeSearch struct {
	// run fills in the partition's response, and returns the error that it has put there.
	run func() error
	// fail fills in the response with the error of another search.
	fail func(error)
}

// searchRemote concurrently runs the searches that may wait for the bucket. The caller holds a slot
// from startSearch, which is released for local searches meanwhile. After one bucket failure, the
// searches that have not started get the same error immediately.
func (c *call) searchRemote(searches []timeSearch) {
	if len(searches) == 0 {
		return
	}
	s := c.server
	<-s.searching
	defer func() { s.searching <- struct{}{} }()
	var failed atomic.Pointer[logstore.BucketError]
	logstore.InParallel(nil, mostSearchingRemote, len(searches), func(i int) {
		if err := failed.Load(); err != nil {
			searches[i].fail(err)
			return
		}
		select {
		case s.searchingRemote <- struct{}{}:
			defer func() { <-s.searchingRemote }()
		case <-c.conn.ctx.Done():
			searches[i].fail(c.conn.ctx.Err())
			return
		}
		if err, is := errors.AsType[*logstore.BucketError](searches[i].run()); is && failed.CompareAndSwap(nil, err) {
			s.complain("kafka: searching by time: %v", err)
		}
	})
}
