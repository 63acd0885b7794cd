package system

import (
	"context"
	"errors"
	"fmt"
	"time"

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

// readAll returns a topic's committed records, up to its current end.
func (r *run) readAll(topic string) (records []*kgo.Record, err error) {
	c, err := r.newClient(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	if err != nil {
		return nil, err
	}
	defer c.Close()
	var end kadm.ListedOffsets
	next := map[int32]int64{}
	err = r.await("reading "+topic, func() (err error) {
		if end == nil {
			listed, err := r.admin.ListCommittedOffsets(r.ctx, topic)
			if _, err := total(listed, err); err != nil {
				return err
			}
			end = listed
		}
		poll, cancel := context.WithTimeout(r.ctx, time.Second)
		defer cancel()
		for _, record := range c.PollFetches(poll).Records() {
			next[record.Partition] = record.Offset + 1
			if !record.Attrs.IsControl() {
				records = append(records, record)
			}
		}
		end.Each(func(o kadm.ListedOffset) {
			if next[o.Partition] < o.Offset {
				err = fmt.Errorf("partition %d was read up to %d of %d", o.Partition, next[o.Partition], o.Offset)
			}
		})
		return err
	})
	return records, err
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
