package group

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestANewTopicIsSharedAtOnce(t *testing.T) {
	t.Parallel()
	s := newStage(t, Options{})
	a, b, named := s.consumer("a"), s.consumer("b"), s.consumer("named", "eu-orders")
	a.Pattern, b.Pattern = new("eu-.*"), new(".*-orders")
	s.settle(a, b, named)
	s.createTopic("eu-orders", 6)
	s.pass(time.Second)
	for _, c := range []*consumer{named, a, b} {
		if c.beat(); len(c.owns) != 2 {
			t.Errorf("%s first gets %d partitions of 6", c.MemberID, len(c.owns))
		}
	}
}

func TestAPatternWorksOnlyAfterAChange(t *testing.T) {
	t.Parallel()
	s, asked, may := newStage(t, Options{}), 0, true
	orders, c := s.createTopic("eu-orders", 1), s.consumer("a")
	c.Pattern, c.Rights = new("eu-.*"), 1
	c.MayRead = func(*topic.Topic) bool {
		asked++
		return may
	}
	expect := func(what string, wantAsked, wantOwned int) {
		t.Helper()
		asked = 0
		s.pass(time.Second)
		if c.beat().revoke().beat(); asked != wantAsked || len(c.owns) != wantOwned {
			t.Errorf("%s: %d topics were looked at, and the member owns %v", what, asked, c.owns)
		}
	}
	expect("at first", 1, 1)
	expect("without a change", 0, 1)
	s.createTopic("us-orders", 1)
	expect("after a topic that does not match", 0, 1)
	s.createTopic("eu-refunds", 1)
	expect("after one that does", 2, 2)
	if err := s.c.opts.Topics.Delete(t.Context(), orders); err != nil {
		t.Fatal(err)
	}
	expect("after a deletion", 1, 1)
	s.createTopic("eu-lost", 1)
	churn := logstore.Txn{Do: slices.Repeat([]logstore.Op{logstore.Remove("t/\x01/none")}, 5000)}
	for range 4 {
		if _, err := s.store.Commit(t.Context(), churn); err != nil {
			t.Fatal(err)
		}
	}
	expect("after more changes than the journal keeps", 2, 2)
	may, c.Rights = false, 2
	expect("after a change of rights", 2, 0)
}

func TestAssignmentsKeepTheirInterval(t *testing.T) {
	t.Parallel()
	s := newStage(t, Options{})
	s.createTopic("jobs", 6)
	interval := []topic.Change{{Op: topic.Set, Name: "consumer.assignment.interval.ms", Value: "5000"}}
	if err := s.c.Alter(t.Context(), "/", scenesGroup, interval, false); err != nil {
		t.Fatal(err)
	}
	a := s.consumer("a", "jobs").beat()
	b, c := s.consumer("b", "jobs").beat(), s.consumer("c", "jobs").beat()
	if s.pass(4 * time.Second); len(a.beat().nextTick) != 6 || a.Epoch != 1 {
		t.Errorf("within the interval the first member has %v in epoch %d", a.nextTick, a.Epoch)
	}
	s.pass(time.Second)
	if s.settle(a, b, c); len(b.owns) != 2 || len(c.owns) != 2 || a.Epoch != 2 {
		t.Errorf("after it the others have %v and %v in epoch %d", b.owns, c.owns, a.Epoch)
	}
}

// countedShares has every group at offset 7, and counts its calls.
type countedShares struct {
	Shares
	calls int
}

func (s *countedShares) EachSharePosition(_ context.Context, _ string, groups []string, f func(string, topic.ID, int, int64, int64)) error {
	s.calls++
	for _, name := range groups {
		f(name, topic.ID{1}, 0, 7, 1)
	}
	return nil
}

func TestAllShareGroupsAreSummarizedInOnePass(t *testing.T) {
	t.Parallel()
	shares := &countedShares{}
	s := newStage(t, Options{Shares: shares})
	for i := range 3 {
		if err := s.c.ChangeShareGroup(t.Context(), "/", fmt.Sprint(i), func() (logstore.Txn, error) { return logstore.Txn{}, nil }); err != nil {
			t.Fatal(err)
		}
	}
	all, err := s.c.Summaries("/")
	if err != nil || shares.calls != 1 || len(all) != 3 || all[2].Offsets[0].Offset != 7 {
		t.Errorf("%d calls give %+v, %v", shares.calls, all, err)
	}
}

func TestAnUnreadableTopicDoesNotWaitForItsMember(t *testing.T) {
	t.Parallel()
	s := newStage(t, Options{})
	topics := []*topic.Topic{s.createTopic("orders", 1), s.createTopic("salaries", 1)}
	c := s.consumer("a", "orders", "salaries")
	c.Unreadable = []string{"salaries"}
	c.beat()
	s.restart()
	var read []string
	err := s.c.Readers(topics, func(t *topic.Topic, _ int, _ int64, _ topic.Reader) { read = append(read, t.Name) })
	if err != nil || !slices.Equal(read, []string{"orders"}) {
		t.Errorf("the group reads %v: %v", read, err)
	}
}
