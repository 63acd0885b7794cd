package kafka

import (
	"errors"
	"sync/atomic"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// This file has what requests do about records in the bucket. A request that waits for the bucket
// holds up neither its other partitions nor other clients.

const (
	// mostWatched bounds the downloads that wake one fetch. It finds others when it reads again.
	mostWatched = 16
	// mostSearchingRemote bounds the searches by time that may wait for the bucket.
	mostSearchingRemote = 16
)

// noteCold reports whether a read has only started a download. The partition is then answered
// without records, unless the download ends while the fetch waits.
func (r *fetchReader) noteCold(err error) bool {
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

// tieredOffset answers the timestamps of ListOffsets that ask where the bucket ends.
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
	// run fills in the partition's answer, and returns the error that it has put there.
	run func() error
	// fail answers with the error of another search.
	fail func(error)
}

// searchRemote runs the searches that may wait for the bucket, side by side. The caller has the
// turn of startSearch, which it gives to local searches meanwhile. After one failure of the bucket,
// the searches that have not begun get the same error at once.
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
