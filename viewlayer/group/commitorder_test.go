package group

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

// gate is a Transaction that stops a commit between its check and its proposal, until it is closed.
type gate chan struct{}

func (gate) ProducerID() int64 { return 1 }

func (g gate) Join(*logstore.Txn, []string) error {
	<-g
	return nil
}

// start begins a commit of the group "g", and returns when it has ended or waits. It needs a
// bubble.
func (f *office) start(ctx context.Context, within Transaction, offset int64, partitions ...int32) chan error {
	r := &CommitRequest{Namespace: "/", Group: "g", Generation: -1, Retention: -1, Transaction: within}
	for _, p := range partitions {
		r.Bookmarks = append(r.Bookmarks, Bookmark{TopicPartition: TopicPartition{Partition: p}, Offset: offset})
	}
	done := make(chan error, 1)
	go func() {
		_, err := f.c.Commit(ctx, r)
		done <- err
	}()
	synctest.Wait()
	return done
}

// succeed waits for commits, none of which may fail.
func succeed(t *testing.T, commits ...chan error) {
	t.Helper()
	for _, done := range commits {
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
}

// withBookmark runs a test in a bubble, with a group "g" that has committed the offset 1.
func withBookmark(t *testing.T, test func(*testing.T, *office)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newOffice(t, newOrder(), true, nil)
		succeed(t, f.start(t.Context(), nil, 1, 0))
		test(t, f)
		if n := len(f.c.commits.byKey); n != 0 {
			t.Errorf("%d keys are still listed", n)
		}
	})
}

func (f *office) wantBookmark(want int64) {
	f.t.Helper()
	if got := f.bookmark("g"); got != want {
		f.t.Errorf("the bookmark is at %d, want %d", got, want)
	}
}

func TestSlowCommitIsNotOvertaken(t *testing.T) {
	withBookmark(t, func(t *testing.T, f *office) {
		for _, offsets := range [][2]int64{{164, 165}, {165, 3}} { // the second is a deliberate rewind
			f.memberFor.Delay()
			slow := f.start(t.Context(), nil, offsets[0], 0)
			next := f.start(t.Context(), nil, offsets[1], 0)
			f.memberFor.Arrive()
			succeed(t, slow, next)
			f.wantBookmark(offsets[1])
		}
	})
}

func TestCommitThatIsTriedAgainKeepsItsPlace(t *testing.T) {
	withBookmark(t, func(t *testing.T, f *office) {
		f.memberFor.Delay()
		slow := f.start(t.Context(), nil, 164, 0)
		f.c.drawOwner() // as after any group's unknown outcome; the next commit rewrites the head
		succeed(t, f.start(t.Context(), nil, 7, 1))
		next := f.start(t.Context(), nil, 165, 0)
		f.memberFor.Arrive()
		succeed(t, slow, next)
		f.wantBookmark(165)
	})
}

func TestStuckCommitHoldsOthersUpOnlyUntilItsDeadline(t *testing.T) {
	withBookmark(t, func(t *testing.T, f *office) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		f.memberFor.Delay()
		stuck := f.start(ctx, nil, 164, 0)
		succeed(t, f.start(t.Context(), nil, 7, 1))
		if ctx.Err() != nil {
			t.Error("the commit of another partition has waited")
		}
		succeed(t, f.start(t.Context(), nil, 165, 0))
		wantError[*UnavailableError](t, <-stuck)
		f.memberFor.Arrive()
		f.wantBookmark(165)
	})
}

func TestCommitThatStopsWaitingLetsNoOtherPass(t *testing.T) {
	withBookmark(t, func(t *testing.T, f *office) {
		ctx, cancel := context.WithCancel(t.Context())
		f.memberFor.Delay()
		slow := f.start(t.Context(), nil, 163, 0)
		impatient := f.start(ctx, nil, 164, 1, 0)
		last := f.start(t.Context(), nil, 165, 0, 1, 0)
		cancel()
		wantError[*UnavailableError](t, <-impatient)
		synctest.Wait()
		f.memberFor.Arrive()
		succeed(t, slow, last)
		f.wantBookmark(165)
	})
}

func TestCommitWhoseContextHasEndedIsNotProposed(t *testing.T) {
	withBookmark(t, func(t *testing.T, f *office) {
		ctx, cancel := context.WithCancel(t.Context())
		before, stop := f.proposed(), make(gate)
		late := f.start(ctx, stop, 164, 0)
		cancel()
		close(stop)
		wantError[*UnavailableError](t, <-late)
		if n := f.proposed() - before; n != 0 {
			t.Errorf("%d proposals were made", n)
		}
	})
}

// The client goes to another coordinator while its commit waits for the first one to catch up.
func TestExpiredCommitDoesNotUndoThatOfAnotherCoordinator(t *testing.T) {
	withBookmark(t, func(t *testing.T, f *office) {
		other := newOffice(t, f.memberFor, false, nil)
		other.reassign(true)
		ctx, cancel := context.WithCancel(t.Context())
		f.c.term.Add(1)
		f.memberFor.Delay()
		late := f.start(ctx, nil, 164, 0)
		cancel()
		succeed(t, other.start(t.Context(), nil, 165, 0))
		f.memberFor.Arrive()
		wantError[*UnavailableError](t, <-late)
		f.wantBookmark(165)
	})
}
