package cluster

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
)

func TestSaturationFollowsHowFullTheChunksAre(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		proposals, bytes int
		want             float64
	}{
		"a lone publisher":            {1, 100, 0},
		"a lone large message":        {1, chunkMax, 0.67},
		"small chunks that wait":      {2 * smallWindow, 100, 0},
		"few full chunks":             {busyChunks / 2, chunkBytes, 0.5},
		"many chunks, a quarter full": {2 * busyChunks, chunkBytes / 4, 0.25},
		"many chunks, half full":      {2 * busyChunks, chunkBytes / 2, 0.5},
		"many full chunks":            {2 * busyChunks, chunkBytes, 1},
		"a full window":               {windowChunks + 1, smallBytes, 1},
	} {
		for way, copies := range map[string][]string{"in the stream": nil, "as bodies": {"s1", "s2", "s3"}} {
			t.Run(name+" "+way, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					if got := saturationOf(t, copies, c.proposals, c.bytes); math.Abs(got-c.want) > 0.01 {
						t.Errorf("the share is %.3f, want %v", got, c.want)
					}
				})
			})
		}
	}
}

// saturationOf returns for what share proposals count while they are on their way. A minute without
// any follows, which must add nothing.
func saturationOf(t *testing.T, copies []string, proposals, bytes int) float64 {
	const trip = keepWait / 2
	o := newSender("n1", 1, func([]byte) error { return nil }, nil, resendAfter, resendPause)
	defer o.close()
	synctest.Wait()
	o.bodies.send = func(roster.Body) {}
	o.setReplicas(copies)
	o.begin(1, nil)
	synctest.Wait()
	o.seen(1, 1, time.Now())
	for range proposals {
		must(t, o.propose(t.Context(), make([]byte, bytes)))
		synctest.Wait()
	}
	<-time.After(trip)
	for o.waitingBytes() > 0 {
		o.mu.Lock()
		for _, s := range o.bodies.shipments {
			s.needed = 0
		}
		o.mu.Unlock()
		o.wake()
		synctest.Wait()
		o.seen(1, math.MaxUint64, time.Now())
		synctest.Wait()
	}
	<-time.After(time.Minute)
	return float64(o.saturatedFor()) / float64(trip)
}
