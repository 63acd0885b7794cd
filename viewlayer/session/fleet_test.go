package session

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// fleet returns a message for each of some devices whose identifier is the first level.
func fleet(from, to int) (messages []message.MQTT) {
	for i := from; i < to; i++ {
		messages = append(messages, reading(fmt.Sprintf("device%d/hello", i), 0, 0))
	}
	return messages
}

func reading(topic string, n int, qos uint8) message.MQTT {
	return message.MQTT{Topic: []byte(topic), Payload: fmt.Append(nil, n), QoS: qos}
}

func (c *client) drain() (numbers []int) {
	for all := c.take(); len(all) > 0; all = c.take() {
		for _, d := range all {
			numbers = append(numbers, d.n)
			c.acknowledge(d)
		}
	}
	return numbers
}

func expect(t *testing.T, what string, got any, want string) {
	t.Helper()
	if fmt.Sprint(got) != want {
		t.Fatalf("%s: got %v, want %s", what, got, want)
	}
}

// counted reads a number under the lock that guards it.
func counted(mu *sync.Mutex, count func() int) int {
	mu.Lock()
	defer mu.Unlock()
	return count()
}

func TestMessageCostsTheSameInALargerFleet(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t, 1, nil).nodes[0]
		source := n.connect("source", 0, 0)
		source.publish(fleet(0, 1000)...)
		own, member := n.connect("own", Forever, 0), n.connect("member", Forever, 0)
		own.subscribe(Subscription{Filter: "+/x", QoS: 1})
		member.subscribe(Subscription{Filter: "$share/h/+/x", QoS: 1})
		time.Sleep(2 * time.Second)
		before := n.store.Stats().LogBytes
		source.publish(reading("device7/x", 1, 1))
		expect(t, "the messages", append(own.drain(), member.drain()...), "[1 1]")
		time.Sleep(2 * time.Second)
		if written := n.store.Stats().LogBytes - before; written > 2000 {
			t.Errorf("one message has written %d bytes", written)
		}
		expect(t, "open cursors", counted(&own.s.mu, func() int { return len(own.s.cursors) }), "0")
		if workers := counted(&n.feeds.mu, func() int { return n.feeds.workers }); workers > feedWorkers {
			t.Errorf("%d goroutines read", workers)
		}

		own.close()
		member.close()
		source.publish(reading("device999/x", 2, 1))
		time.Sleep(2 * wildcardLinger)
		expect(t, "feeds", counted(&n.feeds.mu, func() int { return len(n.feeds.byShard) }), "0")
		source.publish(reading("new/x", 2, 1))
		expect(t, "missed messages", append(n.connect("own", Forever, 0).drain(), n.connect("member", Forever, 0).drain()...), "[2 2 2 2]")
	})
}

func TestNewMessageDoesNotWaitForTheBacklogOfAFleet(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t, 1, nil).nodes[0]
		source, own := n.connect("source", 0, 0), n.connect("own", Forever, 0)
		own.subscribe(Subscription{Filter: "+/x", QoS: 1})
		own.close()
		const devices = 200
		for i := range devices {
			source.publish(reading(fmt.Sprintf("device%d/x", i), 0, 1))
		}
		synctest.Wait() // A message that its feed has not offered yet would count as new too.
		own = n.connect("own", Forever, 1)
		first := own.take()
		last := counted(&own.s.mu, func() int { return int(own.s.behind[len(own.s.behind)-1].feed.shard) })
		source.publish(reading(n.feeds.find(logstore.Shard(last)).topic+"/x", 1, 1))
		synctest.Wait()
		own.acknowledge(first[0])
		if all := own.drain(); len(all) != devices || slices.Index(all, 1) > 10 {
			t.Errorf("the new message is number %d of %d", slices.Index(all, 1), len(all))
		}
	})
}

func TestReturningSessionsReadOnlyWhereTheirFiltersMatch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, n := seed.Rand(t), newTestCluster(t, 1, nil).nodes[0]
		source := n.connect("source", 0, 0)
		leave := func(i int) {
			c := n.connect(fmt.Sprint(i), Forever, 0)
			c.subscribe(Subscription{Filter: fmt.Sprint("site/+/cmd/", i), QoS: 1})
			c.close()
		}
		// Session 0 is sent nothing, 1 a few commands, 2 more than the index has ranges, and 3 leaves
		// late.
		const rounds, lateRound = 2 * (indexRanges + 2), 20
		owed := make([][]int, 4)
		for i := range 3 {
			leave(i)
		}
		for round := range rounds {
			if round == lateRound {
				leave(3)
			}
			burst := slices.Repeat([]message.MQTT{reading("site/7/temp", 0, 0)}, blockRecords+r.IntN(50))
			for i, due := range []bool{false, round%12 == 0, round%2 == 0, round >= lateRound && round%5 == 0} {
				if due {
					burst = slices.Insert(burst, r.IntN(len(burst)), reading(fmt.Sprint("site/all/cmd/", i), round, 1))
					owed[i] = append(owed[i], round)
				}
			}
			source.publish(burst...)
			time.Sleep(2 * indexPause)
		}
		for i, most := range []int64{1, 7, rounds, 10} {
			before := n.Stats().RecordsRead
			expect(t, "the commands", n.connect(fmt.Sprint(i), Forever, 0).drain(), fmt.Sprint(owed[i]))
			if read := n.Stats().RecordsRead - before; read > (most+1)*blockRecords {
				t.Errorf("session %d has read %d records", i, read)
			}
		}
		time.Sleep(2 * maintainEvery)
		expect(t, "filters in indexes when no session is offline", n.indexes.filterCount(), "0")
	})
}

func TestMembersOnDifferentNodesTakeTurns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		var members []*client
		for i, node := range []int{0, 1, 2, 2} {
			members = append(members, c.nodes[node].connect(fmt.Sprint(i), 0, 250))
			members[i].subscribe(Subscription{Filter: "$share/g/jobs", QoS: 1})
		}
		source := c.nodes[0].connect("source", 0, 0)
		split := func(bursts, jobs int) (counts []int) {
			time.Sleep(2 * time.Second)
			for range bursts {
				burst := make([]message.MQTT, jobs)
				for i := range burst {
					burst[i] = reading("jobs", i, 1)
				}
				source.publish(burst...)
			}
			time.Sleep(turnPatience / 2)
			for _, m := range members {
				counts = append(counts, len(m.drain()))
			}
			return counts
		}
		expect(t, "one burst", split(1, 12), "[3 3 3 3]")
		expect(t, "single jobs", split(12, 1), "[3 3 3 3]")
		members[0].close()
		expect(t, "after one has left", split(1, 12), "[0 4 4 4]")
		c.nodes[1].stop()
		expect(t, "while a node is silent", split(1, 12), "[0 0 4 4]")
		time.Sleep(turnPatience)
		expect(t, "its jobs", len(members[2].drain())+len(members[3].drain()), "4")
	})
}

// The client is slower than its publishers, so their topics never catch up. A turn is worth as many
// messages as the client has just acknowledged, which must not decide how the window is shared.
func TestBacklogOfAQuietTopicGetsHalfOfASlowClient(t *testing.T) {
	t.Parallel()
	const backlog, devices, window = 100, 16, 8
	for _, acks := range [][]int{{1, 1, 1, 1}, {1, 7}, {7, 1}} {
		synctest.Test(t, func(t *testing.T) {
			n := newTestCluster(t, 1, nil).nodes[0]
			source, own := n.connect("source", 0, 0), n.connect("own", Forever, 0)
			own.subscribe(Subscription{Filter: "+/x", QoS: 1})
			own.close()
			source.publish(slices.Repeat([]message.MQTT{reading("quiet/x", 1, 1)}, backlog)...)
			var round []message.MQTT
			for i := range devices {
				round = append(round, slices.Repeat([]message.MQTT{reading(fmt.Sprintf("device%d/x", i), 0, 1)}, window)...)
			}
			source.publish(round...)
			synctest.Wait() // until no feed takes the backlog for new messages
			own = n.connect("own", Forever, window)
			var inFlight []delivery
			old, all, rounds := 0, 0, 1
			for ; old < backlog && all < 3*backlog; rounds++ {
				source.publish(round...)
				for _, count := range acks {
					inFlight = append(inFlight, own.take()...)
					for _, d := range inFlight[:count] {
						own.s.Acknowledged(d.id)
						old, all = old+d.n, all+1
					}
					inFlight = inFlight[count:]
					own.s.Wake()
				}
			}
			if old < backlog || all-old < backlog/2 {
				t.Fatalf("acknowledging %v: %d of %d messages were of the backlog", acks, old, all)
			}
			for _, d := range inFlight {
				own.acknowledge(d)
			}
			expect(t, "all messages", all+len(inFlight)+len(own.drain()), fmt.Sprint(backlog+rounds*len(round)))
		})
	}
}
