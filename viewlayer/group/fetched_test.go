package group

import (
	"testing"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestOnlyWhatAGroupsOwnClientFetchedIsRead(t *testing.T) {
	t.Parallel()
	var now int64
	var p TopicPartition
	c := &Coordinator{opts: Options{Now: func() time.Time { return time.UnixMilli(now) }, TopicExists: func(topic.ID) bool { return true }}}
	connect := func(id string) Connection {
		now++
		return Connection{ClientID: id, Serial: uint64(now), Opened: now}
	}
	commit := func(by Connection, group string, generation int32, offset int64) {
		c.noteCommitted(&CommitRequest{Group: group, Generation: generation, Bookmarks: []Bookmark{{Offset: offset}}}, by, now)
	}
	script := connect("rdkafka")
	early := connect("rdkafka")
	c.NoteFetched(early, p, 0, 2)
	c.NoteFetched(early, p, 2, 4)
	commit(early, "early", 1, 4)
	commit(script, "skip", -1, 4)
	late := connect("rdkafka")
	c.NoteFetched(connect("rdkafka"), p, 0, 4) // an operator looks at the topic
	c.NoteFetched(late, p, 3, 4)
	commit(late, "late", 1, 4)
	commit(connect("rdkafka"), "reset", -1, 4)
	seeker := connect("seeker")
	c.NoteFetched(seeker, p, 0, 1)
	c.NoteFetched(seeker, p, 2, 4)
	commit(connect("seeker"), "seeker", 1, 3)

	a := c.ActivityOf(p)
	for group, want := range map[string]string{"early": "rrrr", "late": "---r", "reset": "----", "skip": "----", "seeker": "r-r-"} {
		for offset, state := range want {
			if got := a.HasRead(group, int64(offset)); got != (state == 'r') {
				t.Errorf("the group %s has read offset %d: %t", group, offset, got)
			}
		}
	}

	for i := range int32(2 * rememberedMax) {
		c.NoteFetched(connect("many"), TopicPartition{Partition: max(i-100, 0)}, 0, 1)
		if i == 100 && len(c.ActivityOf(p).Fetches) != rememberedOfAPartition {
			t.Errorf("one partition has %d fetches", len(c.ActivityOf(p).Fetches))
		}
	}
	if n := len(c.activities.byPartition); n > rememberedMax {
		t.Errorf("%d partitions are remembered", n)
	}
}

func TestActivitiesOfDeletedTopicsDoNotAccumulate(t *testing.T) {
	t.Parallel()
	var lasting, passing TopicPartition
	exists := func(id topic.ID) bool { return id == lasting.Topic || id == passing.Topic }
	c := &Coordinator{opts: Options{Now: time.Now, TopicExists: exists}}
	c.NoteFetched(Connection{Serial: 1}, lasting, 0, 1)
	for i := range byte(100) {
		passing.Topic[0] = i + 1
		c.NoteFetched(Connection{Serial: 1}, passing, 0, 1)
	}
	if all := &c.activities; len(all.byPartition) != 2 || all.entries != 2 || all.byPartition[lasting] == nil {
		t.Errorf("%d partitions have %d entries", len(all.byPartition), all.entries)
	}
}
