package group

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

var errNoMajority = &logstore.UnavailableError{Err: errors.New("no majority")}

func newOrder() *logtest.Order { return logtest.New() }

// office is a coordinator on a store of its own that follows the order.
type office struct {
	t         testing.TB
	memberFor *logtest.Order
	store     *logstore.Store
	c         *Coordinator
	mine      atomic.Bool
	clock     atomic.Int64          // nanoseconds
	after     chan (chan time.Time) // of Options.After, who waits
}

var offices atomic.Int64

func newOffice(t testing.TB, o *logtest.Order, mine bool, change func(*Options)) *office {
	f := &office{t: t, memberFor: o.Node(), after: make(chan (chan time.Time), 100)}
	f.mine.Store(mine)
	f.clock.Store(time.Unix(1_000_000, 0).UnixNano())
	var err error
	if f.store, err = logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem(), SegmentBytes: 1 << 20, Sequencer: f.memberFor}); err != nil {
		t.Fatal(err)
	}
	prefix := strconv.FormatInt(offices.Add(1), 36) + "."
	var ids atomic.Int64
	opts := Options{
		Store: f.store, InitialDelay: -1, Now: f.now, NewID: func() string { return prefix + strconv.FormatInt(ids.Add(1), 10) },
		Mine: func(string, string) bool { return f.mine.Load() },
		After: func(time.Duration) <-chan time.Time {
			ch := make(chan time.Time, 1)
			f.after <- ch
			return ch
		},
	}
	if change != nil {
		change(&opts)
	}
	if f.c, err = Open(opts); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		f.memberFor.Mend()
		f.c.Close()
		f.store.Close()
	})
	return f
}

func (f *office) now() time.Time { return time.Unix(0, f.clock.Load()) }

// pass lets time go by, with ticks in between.
func (f *office) pass(d time.Duration) {
	for end := f.now().Add(d); f.now().Before(end); {
		f.clock.Add(int64(time.Second))
		f.c.Tick(f.now())
	}
}

// reassign makes the groups of the office its own, or not, and tells it so.
func (f *office) reassign(mine bool) {
	f.mine.Store(mine)
	f.c.Reassigned()
}

// join makes a new member, alone in a group, or tells why not.
func (f *office) join(name string) (res JoinResult, err error) {
	done := make(chan struct{})
	f.c.Join(&JoinRequest{Namespace: "/", Group: name, ClientID: "c", Session: 10 * time.Second, Rebalance: 10 * time.Second, ProtocolType: "consumer",
		Protocols: []Protocol{{"range", nil}}}, func(r JoinResult, e error) {
		res, err = r, e
		close(done)
	})
	<-done
	return res, err
}

// sync brings and takes the assignment of a member that is alone.
func (f *office) sync(name string, m JoinResult) (err error) {
	done := make(chan struct{})
	f.c.Sync(&SyncRequest{Namespace: "/", Group: name, MemberID: m.MemberID, Generation: m.Generation, Assignments: []Assignment{{m.MemberID, []byte("work")}}},
		func(_ SyncResult, e error) {
			err = e
			close(done)
		})
	<-done
	return err
}

// enter makes a member that works alone in its group.
func (f *office) enter(name string) JoinResult {
	f.t.Helper()
	m, err := f.join(name)
	if err == nil {
		err = f.sync(name, m)
	}
	if err != nil {
		f.t.Fatal(err)
	}
	return m
}

// commit moves the bookmark of partition 0; the zero JoinResult is nobody.
func (f *office) commit(ctx context.Context, name string, m JoinResult, offset int64) error {
	r := &CommitRequest{Namespace: "/", Group: name, MemberID: m.MemberID, Generation: m.Generation, Retention: -1, Bookmarks: []Bookmark{{Offset: offset}}}
	if m.MemberID == "" {
		r.Generation = -1
	}
	_, err := f.c.Commit(ctx, r)
	return err
}

func (f *office) heartbeat(name string, m JoinResult) error {
	return f.c.Heartbeat("/", name, m.MemberID, "", m.Generation)
}

// bookmark returns the bookmark of partition 0, -1 if there is none, as whoever catches up first
// sees it.
func (f *office) bookmark(name string) int64 {
	f.t.Helper()
	if err := f.c.CatchUp(f.t.Context()); err != nil {
		f.t.Fatal(err)
	}
	b, ok, err := f.c.Fetch("/", name, TopicPartition{})
	if err != nil {
		f.t.Fatal(err)
	}
	if !ok {
		return -1
	}
	return b.Offset
}
