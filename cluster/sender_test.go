package cluster

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
)

// carrySlowly sends a large proposal through a replicated log that stores 1 MiB a second, after a
// stall. The replicated log loses what is sent during the stall, or else keeps it waiting.
// carrySlowly returns the stored bytes as a multiple of the proposal's.
func carrySlowly(t *testing.T, loses bool) float64 {
	const size, stall = 16 << 20, 6 * time.Second
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	sent := make(chan []byte, 1<<16)
	o := newSender("n1", 1, func(b []byte) error { sent <- b; return nil }, nil, resendAfter, resendPause)
	defer o.close()
	o.begin(1, nil)
	<-sent
	o.seen(1, 1, time.Now())
	must(t, o.propose(ctx, bytes.Repeat([]byte{1}, size)))
	<-time.After(stall)
	for loses && len(sent) > 0 {
		<-sent
	}
	for stored, next := 0, uint64(2); ctx.Err() == nil; {
		select {
		case <-ctx.Done():
		case b := <-sent:
			<-time.After(time.Duration(len(b)) * time.Second >> 20)
			stored += len(b)
			c, err := roster.ParseChunk(b)
			switch must(t, err); {
			case c.Number > next:
				o.resend()
			case c.Number == next && c.Kind == roster.KindLast:
				return float64(stored) / size
			case c.Number == next:
				o.seen(1, next, time.Now())
				next++
			}
		}
	}
	t.Fatal("the proposal did not get through")
	return 0
}

func TestRepeatsDoNotSwampASlowOrder(t *testing.T) {
	t.Parallel()
	for _, loses := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			if stored := carrySlowly(t, loses); stored > 1.3 {
				t.Errorf("the order stored %.1f times the proposal (chunks were lost: %v)", stored, loses)
			}
		})
	}
}

func TestChunksAreSoonSentAgainToALeaderThatDidNotListenYet(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		out := newSender("n1", 1, func([]byte) error { return nil }, nil, resendAfter, resendPause)
		defer out.close()
		out.begin(1, nil)
		time.Sleep(2 * resendPause)
		out.resendToNewLeader(time.Now())
		time.Sleep(resendAfter / 2)
		soon := out.resent.Load()
		time.Sleep(10 * resendAfter)
		if all := out.resent.Load(); soon < 2 || all > 10 {
			t.Errorf("the chunk was sent again %d times at first, and %d times in all", soon, all)
		}
	})
}

func TestAChunkFromBeforeAnElectionDoesNotShowThatTheNewLeaderListens(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		out := newSender("n1", 1, func([]byte) error { return nil }, nil, resendAfter, resendPause)
		defer out.close()
		out.begin(1, nil)
		if err := out.propose(t.Context(), []byte("lost")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * resendPause)
		out.resendToNewLeader(time.Now())
		time.Sleep(resendPause / 10)
		out.seen(1, 1, time.Now())
		before := out.resent.Load()
		time.Sleep(resendAfter / 2)
		if out.resent.Load() == before {
			t.Errorf("the second chunk was not sent again within %v", resendAfter/2)
		}
	})
}
