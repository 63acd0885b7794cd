package kafka

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/sharefail"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// These tests cover the share group that is named after a queue.

func TestAReleasedRecordDoesNotStopTheOthers(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		jobs := b.declare("jobs")
		s := b.dial().sharer("jobs", jobs)
		s.mustProduce(jobs, "bad", "a", "b", "c", "d", "e")
		s.gets(3, "bad1 a1 b1")
		s.acks(codeNone, 0, 2, release, accept, release)
		s.gets(3, "bad2 b2 c1")
		s.acks(codeNone, 0, 0, release)
		s.gets(9, "bad3 d1 e1")
	})
}

func TestNewRecordsDoNotOvertakeReleasedOnes(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		jobs := b.declare("jobs")
		s := b.dial().sharer("jobs", jobs)
		for range 4 { // more than one read of the log
			s.mustProduce(jobs, string(make([]byte, 150<<10)))
		}
		fetch := func() (offsets []int64) {
			for _, a := range s.ask(s.request(9)).(*kmsg.ShareFetchResponse).Topics[0].Partitions[0].AcquiredRecords {
				for offset := a.FirstOffset; offset <= a.LastOffset; offset++ {
					offsets = append(offsets, offset)
				}
			}
			return offsets
		}
		fetch()
		s.acks(codeNone, 0, 3, release)
		s.mustProduce(jobs, "new")
		if got := fetch(); !slices.Equal(got, []int64{0, 1, 2, 3, 4}) {
			t.Errorf("the member gets the offsets %v", got)
		}
		for range 20 { // frees the queue's read buffers
			b.sweep(time.Second)
		}
	})
}

func TestTheLockFollowsTheConsumerTimeout(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		for i, c := range []struct {
			kind, setting string
			lock          time.Duration
		}{{"quorum", "", 30 * time.Minute}, {"classic", "", 2 * time.Hour}, {"classic", "5000", 5 * time.Second}} {
			name := fmt.Sprint("jobs", i)
			jobs := b.declare(name, "x-queue-type", c.kind)
			s := b.dial().sharer(name, jobs)
			if c.setting != "" {
				s.setGroup(name, "share.record.lock.duration.ms", c.setting)
			}
			s.mustProduce(jobs, "a", "b")
			s.gets(2, "a1 b1")
			for waited := time.Second; waited < c.lock; waited += c.lock / 20 { // the connection stays silent
				b.sweep(min(c.lock/20, c.lock-waited))
			}
			s.acks(codeNone, 0, 0, accept)
			b.sweep(2 * time.Second)
			if c.lock == 2*time.Hour { // a classic queue has no timeout
				s.gets(2, "")
			} else {
				s.gets(2, "b2")
			}
		}
	})
}

func TestAFormerMemberLosesItsRecordsAfterAGrace(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		jobs := b.declare("jobs")
		frozen, other := b.dial().sharer("jobs", jobs), b.dial().sharer("jobs", jobs)
		frozen.mustProduce(jobs, "a", "b", "c")
		frozen.gets(2, "a1 b1")
		other.gets(1, "c1")
		frozen.beat(group.LeaveEpoch) // as the session timeout does
		b.sweep(time.Second)
		frozen.acks(codeNone, 0, 0, accept)
		for range 4 {
			b.sweep(time.Second)
		}
		other.gets(9, "b2")
		other.acks(codeNone, 1, 2, accept)
	})
}

func TestSettingsThatAQueueOverridesAreRefused(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		r := b.dial()
		for name, value := range map[string]string{"share.delivery.count.limit": "5", sharefail.TopicName: "dlq.g", sharefail.RetryMin: "1", sharefail.RetryMax: "1"} {
			if code := r.setGroup(name, name, value); code != codeNone {
				t.Fatalf("setting %s without a queue: error %d", name, code)
			}
			jobs := b.declare(name)
			r.mustProduce(jobs, "a")
			s := b.dial().sharer(name, jobs)
			s.gets(1, fmt.Sprint("error ", codeInvalidConfig))
			must(t, b.opts.Groups.Alter(t.Context(), "/", name, []topic.Change{{Op: topic.Reset, Name: name}}, false))
			s.gets(1, "a1")
			if code := r.setGroup(name, name, value); code != codeInvalidConfig {
				t.Errorf("setting %s on a queue: error %d", name, code)
			}
		}
		b.declare("jobs")
		if r.setGroup("jobs", "share.auto.offset.reset", "earliest") != codeNone || r.setGroup("jobs", "share.auto.offset.reset", "latest") != codeInvalidConfig {
			t.Error("a queue's group begins at its first message, so it must accept only earliest")
		}
	})
}

func TestSettingsOfAnEarlierReleaseStopNoWorker(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		stored := logstore.Put("g/s/\x01/\x04jobs", []byte("\x01\x1ashare.delivery.count.limit\x011\x00"))
		_, err := b.opts.Store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{stored}})
		must(t, err)
		s := b.dial().sharer("jobs", b.declare("jobs"))
		s.mustProduce(s.topic, "a")
		s.setGroup("jobs", "share.record.lock.duration.ms", "5000")
		s.gets(1, "a1")
		s.acks(codeNone, 0, 0, release)
		s.gets(1, "a2")
		if names := b.opts.Groups.Overridden("/", "jobs"); len(names) != 1 {
			t.Errorf("%q are reported", names)
		}
	})
}

func TestAShareMemberReplacesOnlyTheGroupThatARollbackLeaves(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		jobs, other := b.declare("jobs"), b.topic("other", nil)
		s := &sharer{rawConn: b.dial(), group: "jobs", id: "m", topic: jobs}
		s.mustProduce(jobs, "a", "b")
		q, err := b.opts.Queues.Find("/", "jobs", "")
		must(t, err)
		commit := func(t *topic.Topic, offset int64, metadata string) {
			txn, err := b.opts.Groups.CommittingWithMetadata("jobs", t, 0, []int64{offset}, metadata)
			_, other := b.opts.Store.Commit(b.t.Context(), txn)
			must(b.t, err, other)
		}
		joins := func(when string, want int16) {
			t.Helper()
			if code := s.beat(group.JoinEpoch); code != want {
				t.Fatalf("%s, joining gives error %d", when, code)
			}
		}
		move := queue.Move{Group: "jobs", Timeout: time.Second}
		_, err = q.MoveToGroup(t.Context(), move)
		must(t, err)
		joins("while the queue is moved", codeGroupIDNotFound)
		commit(jobs, 1, "")
		_, err = q.MoveFromGroup(t.Context(), move)
		must(t, err)
		commit(jobs, 2, "")
		joins("while the group is ahead of the queue", codeGroupIDNotFound)
		commit(jobs, 1, "")
		commit(other, 0, "")
		joins("while the group reads another topic", codeGroupIDNotFound)
		commit(other, 0, "rollback0")
		joins("after a rollback", codeNone)
		s.gets(9, "b1")
	})
}
