package kafka

import (
	"errors"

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

// search runs a search by time in a partition. The caller has the turn of startSearch. While the
// search may wait for the bucket, that turn is exchanged for one that local searches do not need.
// After one failure of the bucket, the request's other remote partitions get the same error at once.
func (c *call) search(sh logstore.Shard, b bounds, bucketErr *error, look func() error) error {
	if c.server.opts.Store.Floor(sh) <= b.first {
		return look()
	}
	if *bucketErr != nil {
		return *bucketErr
	}
	<-c.server.searching
	defer func() { c.server.searching <- struct{}{} }()
	select {
	case c.server.searchingRemote <- struct{}{}:
		defer func() { <-c.server.searchingRemote }()
	case <-c.conn.ctx.Done():
		return c.conn.ctx.Err()
	}
	err := look()
	if errors.As(err, new(*logstore.BucketError)) {
		c.server.complain("kafka: searching by time: %v", err)
		*bucketErr = err
	}
	return err
}
