package cluster

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyLargeChunksThatWaitCountAsSaturation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newSender("n1", 1, func([]byte) error { return nil }, nil, resendAfter, resendPause)
		defer o.close()
		o.begin(1, nil)
		for range 2 * smallWindow {
			must(t, o.propose(t.Context(), make([]byte, 100)))
			<-time.After(time.Second)
		}
		if got := o.saturatedFor(); got != 0 {
			t.Errorf("small chunks count for %v", got)
		}

		must(t, o.propose(t.Context(), make([]byte, 2*windowBytes)))
		<-time.After(time.Second)
		for o.waitingBytes() > 0 {
			o.seen(1, 1<<20, time.Now())
			synctest.Wait()
		}
		<-time.After(time.Minute)
		if got := o.saturatedFor(); got != time.Second {
			t.Errorf("a second with a full window counts for %v", got)
		}
	})
}
