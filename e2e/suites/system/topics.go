package system

import (
	"errors"
	"fmt"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func (r *run) createTopics(partitions int32, names ...string) error {
	created, err := r.admin.CreateTopics(r.ctx, partitions, -1, nil, names...)
	return errors.Join(err, created.Error())
}

// total adds up the offsets of all partitions.
func total(listed kadm.ListedOffsets, err error) (sum int64, _ error) {
	listed.Each(func(o kadm.ListedOffset) { sum += o.Offset })
	if err == nil && len(listed) == 0 {
		err = errors.New("the topic does not exist")
	}
	return sum, errors.Join(err, listed.Error())
}

// awaitGrowth waits until count has risen above its first result.
func (r *run) awaitGrowth(what string, count func() (int64, error)) error {
	first := int64(-1)
	return r.await(what, func() error {
		n, err := count()
		if err != nil {
			return err
		} else if first < 0 {
			first = n
		}
		if n <= first {
			return fmt.Errorf("it stays at %d", n)
		}
		return nil
	})
}

// growing returns a step that waits until the topic gets more committed records.
func (r *run) growing(topic string) func() error {
	return func() error {
		return r.awaitGrowth("the growth of "+topic, func() (int64, error) { return total(r.admin.ListCommittedOffsets(r.ctx, topic)) })
	}
}

// reader collects a topic's committed records in the background, until its client is closed.
type reader struct {
	*kgo.Client
	topic string

	mu      sync.Mutex
	records []*kgo.Record
	next    map[int32]int64
}

func (r *run) startReader(topic string) (*reader, error) {
	c, err := r.newClient(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	if err != nil {
		return nil, err
	}
	rd := &reader{Client: c, topic: topic, next: map[int32]int64{}}
	go func() {
		// The client retries after errors. A reader that does not recover never reaches the end.
		for fetched := c.PollFetches(r.ctx); !fetched.IsClientClosed() && r.ctx.Err() == nil; fetched = c.PollFetches(r.ctx) {
			fetched.EachRecord(rd.add)
		}
	}()
	return rd, nil
}

func (rd *reader) add(record *kgo.Record) {
	rd.mu.Lock()
	defer rd.mu.Unlock()
	rd.next[record.Partition] = record.Offset + 1
	if !record.Attrs.IsControl() {
		rd.records = append(rd.records, record)
	}
}

// catchUp returns a reader's records once it has reached the topic's current end.
func (r *run) catchUp(rd *reader) (records []*kgo.Record, err error) {
	var end kadm.ListedOffsets
	err = r.await("reading "+rd.topic, func() (err error) {
		if end == nil {
			listed, err := r.admin.ListCommittedOffsets(r.ctx, rd.topic)
			if _, err := total(listed, err); err != nil {
				return err
			}
			end = listed
		}
		rd.mu.Lock()
		defer rd.mu.Unlock()
		records = rd.records
		end.Each(func(o kadm.ListedOffset) {
			if next := rd.next[o.Partition]; next < o.Offset {
				err = fmt.Errorf("partition %d was read up to %d of %d", o.Partition, next, o.Offset)
			}
		})
		return err
	})
	return records, err
}

// readAll returns a topic's committed records, up to its current end.
func (r *run) readAll(topic string) ([]*kgo.Record, error) {
	rd, err := r.startReader(topic)
	if err != nil {
		return nil, err
	}
	defer rd.Close()
	return r.catchUp(rd)
}

// plantRepeat writes a topic's first record again.
func (r *run) plantRepeat(topic string) error {
	var records []*kgo.Record
	err := r.await("a record in "+topic, func() (err error) {
		if records, err = r.readAll(topic); err == nil && len(records) == 0 {
			err = errors.New("it has none")
		}
		return err
	})
	if err != nil {
		return err
	}
	first := records[0]
	return r.client.ProduceSync(r.ctx, &kgo.Record{Topic: topic, Partition: first.Partition, Key: first.Key, Value: first.Value}).FirstErr()
}

// plantLoss deletes the records that a topic has so far.
func (r *run) plantLoss(topic string) error {
	if err := r.growing(topic)(); err != nil {
		return err
	}
	end, err := r.admin.ListCommittedOffsets(r.ctx, topic)
	if err != nil {
		return err
	}
	deleted, err := r.admin.DeleteRecords(r.ctx, end.Offsets())
	return errors.Join(err, deleted.Error())
}
