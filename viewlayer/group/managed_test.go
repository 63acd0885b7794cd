package group

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func (s *stage) createTopic(name string, partitions int) *topic.Topic {
	s.t.Helper()
	catalog := topic.Open(topic.Options{Store: s.store, Now: time.Now, NewID: func() topic.ID { return s.topicID(name) }})
	t, err := catalog.Create(s.t.Context(), topic.Spec{Namespace: "/", Name: name, Partitions: partitions})
	if err != nil {
		s.t.Fatal(err)
	}
	return t
}

// consumer is a client of a managed group. It takes new partitions at once, and gives partitions up
// only when revoke is called.
type consumer struct {
	s *stage
	HeartbeatRequest
	owns, nextTick partitions
	due            time.Time
}

func (s *stage) consumer(id string, topics ...string) *consumer {
	return &consumer{s: s, owns: partitions{}, HeartbeatRequest: HeartbeatRequest{
		Namespace: "/", Group: scenesGroup, Type: Consumer, MemberID: id, ClientID: id, Rebalance: time.Minute, Topics: topics,
	}}
}

// send sends a heartbeat and ignores the answer.
func (c *consumer) send() (HeartbeatResult, error) {
	c.Owned = c.owns.sorted()
	return c.s.c.MemberHeartbeat(&c.HeartbeatRequest)
}

func (c *consumer) beat() *consumer {
	c.s.t.Helper()
	res, err := c.send()
	if err != nil {
		c.s.t.Fatalf("%s: %v", c.MemberID, err)
	}
	c.Epoch, c.due = res.Epoch, c.s.now.Add(res.Interval)
	if res.Assignment != nil {
		c.nextTick = setOf(res.Assignment)
		maps.Copy(c.owns, c.nextTick)
	}
	return c
}

func (c *consumer) revoke() *consumer {
	maps.DeleteFunc(c.owns, func(p TopicPartition, _ int32) bool { return !c.nextTick.has(p) })
	return c
}

func (c *consumer) leave(epoch int32) {
	c.Epoch = epoch
	clear(c.owns)
	c.beat()
}

func (c *consumer) commit(epoch int32, p TopicPartition) error {
	_, err := c.s.c.Commit(c.s.t.Context(), &CommitRequest{
		Namespace: "/", Group: scenesGroup, MemberID: c.MemberID, Generation: epoch, Retention: -1, Bookmarks: []Bookmark{{TopicPartition: p}},
	})
	return err
}

// settle lets the members send heartbeats when they are due, and returns how long it has taken
// until the group was stable.
func (s *stage) settle(members ...*consumer) time.Duration {
	s.t.Helper()
	for began := s.now; s.now.Sub(began) < 2*time.Minute; s.pass(50 * time.Millisecond) {
		for _, c := range members {
			if !s.now.Before(c.due) && len(c.beat().owns) > len(c.nextTick) {
				c.revoke().beat()
			}
		}
		if all, _ := s.c.List("/"); all[0].State == Stable {
			return s.now.Sub(began)
		}
	}
	s.t.Fatal("the group does not become stable")
	return 0
}

// ownedOnce fails if two members own a partition, and returns how many partitions are owned.
func ownedOnce(t *testing.T, members []*consumer) int {
	t.Helper()
	owners := make(map[TopicPartition]*consumer, 1000)
	for _, c := range members {
		for p := range c.owns {
			if other := owners[p]; other != nil {
				t.Fatalf("partition %d has the owners %s and %s", p.Partition, other.MemberID, c.MemberID)
			}
			owners[p] = c
		}
	}
	return len(owners)
}

// Members join, leave, die, miss answers, revoke late and change their subscriptions, while the
// coordinator restarts.
func TestNoPartitionHasTwoOwners(t *testing.T) {
	t.Parallel()
	r, s := seed.Rand(t), newStage(t, Options{SessionTimeout: 10 * time.Second})
	names := []string{"a", "b", "c", "d"}
	for _, name := range names {
		s.createTopic(name, 250)
	}
	var members []*consumer
	joined := 0
	join := func() {
		joined++
		members = append(members, s.consumer(fmt.Sprint("m", joined), names...).beat())
	}
	for range 100 {
		join()
	}
	for step := range 1500 {
		i := r.IntN(len(members))
		switch c, n := members[i], r.IntN(1000); {
		case n < 10:
			join()
		case n < 15:
			c.leave(LeaveEpoch)
			fallthrough
		case n < 20:
			members = slices.Delete(members, i, i+1)
		case n < 23:
			s.restart()
		case n < 28:
			c.Topics = names[r.IntN(len(names)):]
		case n < 30:
			assignor := []string{uniformAssignor, rangeAssignor}[r.IntN(2)]
			for _, m := range members {
				m.Assignor = &assignor
			}
		case n < 35:
			clear(c.owns)
			c.Epoch = JoinEpoch
			c.beat()
		case n < 100:
			if _, err := c.send(); err != nil {
				t.Fatal(err)
			}
		case n < 500:
			c.revoke()
		default:
			before := len(c.owns)
			if len(c.beat().owns) > before {
				ownedOnce(t, members)
			}
		}
		if step%500 == 499 { // the dead time out; the others revoke before they would
			for range 3 {
				for _, c := range members {
					c.revoke().beat()
				}
				s.pass(4 * time.Second)
			}
		}
	}
	for _, c := range members {
		c.Topics, c.Assignor = names, new(uniformAssignor)
		c.revoke().beat()
	}
	s.settle(members...)
	join()
	if took := s.settle(members...); took >= 3*time.Second {
		t.Errorf("a join took %v of the test's clock", took)
	}
	if n := ownedOnce(t, members); n != 1000 {
		t.Errorf("%d partitions have an owner", n)
	}
}

func TestAJoinWritesOnlyTheMembersThatChange(t *testing.T) {
	t.Parallel()
	s := newStage(t, Options{})
	s.createTopic("t", 20)
	var members []*consumer
	for i := range 10 {
		members = append(members, s.consumer(fmt.Sprint("m", i), "t").beat())
	}
	s.settle(members...)
	w := s.store.Watch(memberPrefix)
	defer w.Stop()
	written := func() map[string]bool {
		keys := map[string]bool{}
		for e, ok, _ := w.Poll(); ok; e, ok, _ = w.Poll() {
			keys[e.Key] = true
		}
		return keys
	}
	written()
	s.settle(append(members, s.consumer("new", "t").beat())...)
	if n := len(written()); n != 2 {
		t.Errorf("%d members were written, want the new one and the one that gave it a partition", n)
	}
	s.restart()
	for _, c := range members {
		if epoch := c.Epoch; c.beat().Epoch != epoch {
			t.Errorf("%s went from epoch %d to %d in a restart", c.MemberID, epoch, c.Epoch)
		}
	}
}

func TestEpochsFenceCommitsAndHeartbeats(t *testing.T) {
	t.Parallel()
	s := newStage(t, Options{})
	id := s.createTopic("t", 2).ID
	kept, lost := TopicPartition{id, 0}, TopicPartition{id, 1}
	a := s.consumer("a", "t").beat()
	first := a.Epoch
	b := s.consumer("b", "t").beat()
	if err := a.beat().commit(first, lost); err != nil || len(b.beat().owns) != 0 {
		t.Fatalf("while a revokes: %v, and b owns %v", err, b.owns)
	}
	a.revoke().beat().beat()
	if err := a.commit(first, kept); err != nil || !b.beat().owns.has(lost) {
		t.Fatalf("after a revoked: %v, and b owns %v", err, b.owns)
	}
	wantError[*StaleEpochError](t, a.commit(first, lost))
	wantError[*StaleEpochError](t, a.commit(a.Epoch+1, kept))
	wantError[*StaleEpochError](t, s.c.CheckMember("/", scenesGroup, "a", first))
	wantError[*UnknownMemberError](t, s.consumer("").commit(-1, kept))
	for _, a.Epoch = range []int32{first, b.Epoch + 1} {
		_, err := a.send()
		wantError[*FencedEpochError](t, err)
	}
}

func TestAMemberThatDoesNotRevokeIsRemoved(t *testing.T) {
	t.Parallel()
	s := newStage(t, Options{})
	s.createTopic("t", 2)
	a, b := s.consumer("a", "t").beat(), s.consumer("b", "t").beat()
	for range 3 {
		a.beat()
		b.beat()
		s.pass(20 * time.Second)
	}
	_, err := a.send()
	wantError[*UnknownMemberError](t, err)
	if len(b.beat().owns) != 2 {
		t.Errorf("b owns %v", b.owns)
	}
}

func TestAStaticMemberKeepsItsPartitions(t *testing.T) {
	t.Parallel()
	s := newStage(t, Options{})
	s.createTopic("t", 4)
	old, next, other := s.consumer("old", "t"), s.consumer("next", "t"), s.consumer("other", "t")
	old.InstanceID, next.InstanceID = "i", "i"
	s.settle(old.beat(), other.beat())
	_, err := next.send()
	wantError[*UnreleasedInstanceError](t, err)
	had, epoch := maps.Clone(old.owns), other.Epoch
	old.leave(StaticLeaveEpoch)
	s.restart()
	if other.beat(); !next.beat().owns.equal(had) || other.beat().Epoch != epoch {
		t.Errorf("the new process owns %v, not %v; the epoch went from %d to %d", next.owns, had, epoch, other.Epoch)
	}
	old.Epoch = epoch
	_, err = old.send()
	wantError[*FencedInstanceError](t, err)
}

func TestPatternsFollowTheTopicsAndHoldQueues(t *testing.T) {
	t.Parallel()
	s := newStage(t, Options{})
	c := s.consumer("a")
	c.Pattern, c.MayRead = new("eu-.*"), func(t *topic.Topic) bool { return t.Name != "eu-secret" }
	c.beat()
	topics := []*topic.Topic{s.createTopic("eu-orders", 1), s.createTopic("eu-secret", 1), s.createTopic("not-eu-orders", 1)}
	s.pass(time.Second)
	c.beat()
	var read []string
	err := s.c.Readers(topics, func(t *topic.Topic, _ int, _ int64, _ topic.Reader) { read = append(read, t.Name) })
	if err != nil || !slices.Equal(read, []string{"eu-orders"}) || !c.owns.has(TopicPartition{Topic: topics[0].ID}) {
		t.Errorf("the group reads %v and owns %v: %v", read, c.owns, err)
	}
	_, err = s.c.Memberless("/", scenesGroup)
	wantError[*NonEmptyGroupError](t, err)
	wantError[*NonEmptyGroupError](t, s.c.Delete("/", scenesGroup))
	for _, wrong := range []string{"a)(b", strings.Repeat("(?:abcdefghij){1000}", 150)} {
		c.Pattern = &wrong
		_, err = c.send()
		wantError[*PatternError](t, err)
	}
	c.leave(LeaveEpoch)
	if summary, err := s.c.Summary("/", scenesGroup); err != nil || summary.Type != Consumer || s.c.Delete("/", scenesGroup) != nil {
		t.Errorf("the empty group: %+v, %v", summary, err)
	}
}

func randomDemand(r *rand.Rand, previous [][]TopicPartition) *demand {
	d := &demand{previous: previous}
	for i := range 4 {
		members := r.Perm(len(previous))[:1+r.IntN(len(previous))]
		d.topics = append(d.topics, demandedTopic{topic.ID{byte(i)}, 1 + r.IntN(20), members})
	}
	return d
}

func TestUniformIsCompleteBalancedAndSticky(t *testing.T) {
	t.Parallel()
	r, targets := seed.Rand(t), make([][]TopicPartition, 7)
	for range 300 {
		d := randomDemand(r, targets)
		targets = assignUniformly(d)
		var got, want []TopicPartition
		for _, tp := range d.topics {
			want = appendRange(want, tp.id, 0, tp.partitions)
		}
		for m, target := range targets {
			got = append(got, target...)
			for _, p := range target {
				takers := d.topics[p.Topic[0]].members
				if !slices.Contains(takers, m) || slices.ContainsFunc(takers, func(o int) bool { return len(targets[o])+1 < len(target) }) {
					t.Fatalf("member %d should not have %v: %v", m, p, targets)
				}
			}
		}
		if slices.SortFunc(got, comparePartitions); !slices.Equal(got, want) {
			t.Fatalf("assigned %v, want %v", got, want)
		}
		if d.previous = targets; !slices.EqualFunc(assignUniformly(d), targets, slices.Equal) {
			t.Fatal("partitions moved though nothing changed")
		}
	}
}
