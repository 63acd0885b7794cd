package session

import (
	"runtime"
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/logstore/racetest"
)

func TestOvertakenChangesOfASessionAreSerial(t *testing.T) {
	t.Parallel()
	const offline, look = "connect ann; subscribe ann a; close ann", "wait 2s; show ann"
	racetest.Run(t, openRacer,
		racetest.Race{Slow: "connect ann", Quick: "connect ann; subscribe ann a; close ann", After: look},
		racetest.Race{Before: offline, Slow: "connect ann", Quick: "delete ann", After: look},
		racetest.Race{Before: offline + "; wait 11s", Slow: "sweep", Quick: "connect ann; subscribe ann b", After: look},
		racetest.Race{Before: "there connect ann", Slow: "bury", Quick: "delete ann", After: look},
		racetest.Race{Before: "there connect ann", Slow: "connect ann", Quick: "close ann; delete ann", After: look},
		racetest.Race{Before: offline, Slow: "wipe", Quick: "connect ann", After: look},
		racetest.Race{Before: "connect ann; send ann a 0", Slow: "send ann a 1", Quick: "connect ann", After: "send ann a 2", Ends: "error"},
	)
}

func TestOvertakenChangesOfASharedSubscriptionAreSerial(t *testing.T) {
	t.Parallel()
	const both, group = "connect ann; there connect bob; publish a 0", " $share/g/a"
	racetest.Run(t, openRacer,
		racetest.Race{Before: both, Slow: "subscribe ann" + group, Quick: "subscribe bob" + group + "; publish a 1; read bob", After: "wait 2s; read ann; there read bob"},
		racetest.Race{Before: both + "; subscribe ann" + group, Slow: "unsubscribe ann" + group, Quick: "subscribe bob" + group, After: "publish a 1; wait 2s; there read bob"},
	)
}

// A narrow member has room for one message. The member cid is offline, and keeps the group's backlog.
func TestOvertakenAssignmentsGiveEachMessageToOneMember(t *testing.T) {
	t.Parallel()
	const (
		narrow   = "connect ann narrow; there connect bob narrow; "
		bothFull = narrow + "join ann; publish a 1; there join bob; publish a 2; "
		requeued = "connect cid; join cid; publish a 3; close cid; delete cid"
		backlog  = narrow + "connect cid; join cid; close cid; publish a 1 once"
		annBusy  = "; subscribe ann b/c; publish b/c 8"
		bobBusy  = "; there subscribe bob c/d; publish c/d 9"
		read     = "read ann; there read bob"
	)
	racetest.Run(t, openRacer,
		racetest.Race{Before: bothFull + "publish a 3; publish a 4", Slow: "ack ann", Quick: "ack bob", After: read},
		racetest.Race{Before: bothFull + requeued, Slow: "ack ann", Quick: "ack bob", After: read},
		racetest.Race{
			Before: narrow + "join ann; publish a 1; " + requeued,
			Slow:   "unsubscribe ann " + sharedFilter, Quick: "join bob", After: read, OnlyFirst: true,
		},
		racetest.Race{Before: narrow + "publish a 0", Slow: "join ann", Quick: "join bob", After: "turns"},

		// A message with QoS 0 overtakes for a member that has no room.
		racetest.Race{Before: backlog + bobBusy, Slow: "join ann", Quick: "join bob", After: read},
		racetest.Race{Before: backlog + annBusy + bobBusy, Slow: "join ann", Quick: "join bob", After: read},

		// The cursors of more than 64 shards lie in chunks.
		racetest.Race{Before: "create a 65; " + bothFull + "publish a 3; publish a 4", Slow: "ack ann", Quick: "ack bob", After: read},
		racetest.Race{Before: "create a 65; " + backlog + annBusy, Slow: "join ann", Quick: "join bob", After: read},
		racetest.Race{Before: "create a 64; " + bothFull + "publish b 3; publish b 4", Slow: "ack ann", Quick: "ack bob", After: read},
		racetest.Race{Before: "create a 65; there connect bob; there join bob; remove a", Slow: "sweep-groups", Quick: "publish b 1", After: "sweep-groups; publish b 2; there read bob"},
	)
}

func TestOvertakenPublishesAndRulesAreSerial(t *testing.T) {
	t.Parallel()
	racetest.Run(t, openRacer,
		racetest.Race{Before: "publish a 0", Slow: "publish a 1", Quick: "bind q", After: "queued q", Ends: "1"},
		racetest.Race{Slow: "rule a", Quick: "rule b", After: "rule a; rules"},
	)
}

func TestALateWillReplacesNoValueThatOvertakesIt(t *testing.T) {
	t.Parallel()
	const late = "connect ann will; lose ann; wait 3s"
	racetest.Run(t, openRacer,
		racetest.Race{Before: "publish a 1; " + late, Slow: "sweep", Quick: "retain a 2", After: "retained a", Ends: "2"},
		racetest.Race{Before: "retain a 1; " + late, Slow: "sweep", Quick: "retain a 2", After: "retained a", Ends: "2"},
	)
}

func TestAnExpiredRetainedMessageTakesNoNewerOneAlong(t *testing.T) {
	t.Parallel()
	racetest.Run(t, openRacer,
		racetest.Race{Before: "retain a 1 brief; wait 2s", Slow: "visit a", Quick: "retain a 2", After: "retained a"},
		racetest.Race{Before: "retain a 1 brief large; wait 2s", Slow: "visit a", Quick: "retain a 2 large", After: "retained a"},
	)
}

// A session's position is saved by other goroutines than the feed's, also while that offers a page.
func TestAPositionDoesNotPassWhatTheFeedHasYetToOffer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t, 1, nil).nodes[0]
		source, reader := n.connect("source", 0, 0), n.connect("reader", Forever, 0)
		reader.subscribe(Subscription{Filter: "a", QoS: 1})
		source.publish(reading("a", 0, 1))
		expect(t, "the first message", reader.drain(), "[0]")

		reader.s.mu.Lock() // the feed waits here
		source.publish(reading("a", 1, 1))
		for _, c := range reader.s.cursors {
			for c.feed.done.Load() == 1 && c.feed.begun.Load() == 1 {
				runtime.Gosched()
			}
			if at := c.position(); at > 1 {
				t.Errorf("the session would resume at %d, without the message at 1", at)
			}
		}
		reader.s.mu.Unlock()
		expect(t, "the second message", reader.drain(), "[1]")
		reader.close()
		source.close()
	})
}
