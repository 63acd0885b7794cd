package cluster

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestASlowDiskCountsForAWhileAndAHungOneDoesNot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &slowDisks{hangsAfter: 8 * time.Second}
		expect := func(want time.Duration) {
			t.Helper()
			if got := s.times(1); got != want {
				t.Errorf("a sync is taken to last %v, want %v", got, want)
			}
		}
		s.note("n1", 2*time.Second)
		time.Sleep(slowSyncTTL / 2)
		s.note("n1", time.Second)
		s.note("n2", 7*time.Second)
		expect(7 * time.Second)
		s.note("n2", 8*time.Second)
		expect(2 * time.Second)
		time.Sleep(slowSyncTTL / 2)
		expect(time.Second)
		time.Sleep(slowSyncTTL / 2)
		expect(0)
	})
}

func TestASlowDiskIsNamedForAWhile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, members := &slowDisks{hangsAfter: 8 * time.Second}, []Member{{Name: "n1"}, {Name: "n2"}, {Name: "n3"}}
		s.note("n1", slowWarning/2)
		s.note("n2", 2*time.Second)
		s.note("n2", time.Second)
		want := []string{"the disk of node 'n2' is slow: a sync took at least 2s within the last 10s"}
		if got := s.warnings(members); !slices.Equal(got, want) {
			t.Errorf("the warnings are %q", got)
		}
		time.Sleep(slowSyncTTL)
		if got := s.warnings(members); got != nil || s.of("n2") != 0 {
			t.Errorf("later, the warnings are %q, and a sync takes %v", got, s.of("n2"))
		}
	})
}

// A new subscription costs the slow cluster many more syncs than waiting does.
func TestASubscriptionOutlastsSlowSyncs(t *testing.T) {
	t.Parallel()
	for sync, want := range map[time.Duration]error{0: errSilent, 2 * time.Second: nil} {
		synctest.Test(t, func(t *testing.T) {
			r := &replicatedLog{o: &Options{disks: &slowDisks{hangsAfter: 8 * time.Second}}, b: &natsServer{}}
			r.noteSequence(1)
			r.o.disks.note("n1", sync)
			ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
			defer cancel()
			c := &subscription{r: r, silence: pullSilence}
			if err := c.watch(ctx, avoidance{}); !errors.Is(err, want) {
				t.Errorf("with syncs of %v, a silent subscription ends with %v", sync, err)
			}
		})
	}
}

func TestASubscriptionLeavesAServerThatHasEndedAtOnce(t *testing.T) {
	t.Parallel()
	for server, want := range map[string]error{"n2-x": errSilent, "n3-x": nil} {
		synctest.Test(t, func(t *testing.T) {
			n := &Node{o: &Options{}}
			n.view.init("n1")
			n.view.members = []Member{{Name: "n2", Server: "n2-x"}, {Name: "n3", Server: "n3-x"}}
			n.view.contact("n2").ended = time.Now()
			r := &replicatedLog{o: n.o, b: &natsServer{}, situation: n.situation}
			ctx, cancel := context.WithTimeout(t.Context(), pullSilence/4)
			defer cancel()
			c := &subscription{r: r, server: server, silence: pullSilence}
			if err := c.watch(ctx, avoidance{}); !errors.Is(err, want) {
				t.Errorf("the subscription on %s ends with %v", server, err)
			}
		})
	}
}

func TestTheOnlySlowNodeReadsAnotherCopy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := &replicatedLog{o: &Options{Node: "n1", disks: &slowDisks{hangsAfter: 8 * time.Second}}, b: &natsServer{}}
		r.noteSequence(100)
		r.o.disks.note("n1", time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
		defer cancel()
		for i := range uint64(7) { // its own copy gains an entry with each sync
			time.AfterFunc(time.Duration(i)*time.Second, func() { r.last.Store(i) })
		}
		c := &subscription{r: r, silence: pullSilence}
		if err := c.watch(ctx, avoidance{}); !errors.Is(err, errSilent) {
			t.Errorf("the subscription ends with %v", err)
		}
	})
}

// All disks are slow. The node's own copy gains entries as fast as the others, but later.
func TestASlowNodeReadsAnotherCopyOnlyIfItsOwnStaysFarBehind(t *testing.T) {
	t.Parallel()
	const sync = 250 * time.Millisecond
	for behind, want := range map[uint64]error{20: nil, 60: errSilent} {
		synctest.Test(t, func(t *testing.T) {
			r := &replicatedLog{o: &Options{Node: "n1", disks: &slowDisks{hangsAfter: 8 * time.Second}}, b: &natsServer{}}
			for i := range uint64(120) {
				time.AfterFunc(time.Duration(i)*sync, func() {
					r.o.disks.note("n1", sync)
					r.o.disks.note("n2", sync)
					r.last.Store(i)
					r.noteSequence(i + behind)
				})
			}
			ctx, cancel := context.WithTimeout(t.Context(), 120*sync)
			defer cancel()
			c := &subscription{r: r, silence: pullSilence}
			if err := c.watch(ctx, avoidance{}); !errors.Is(err, want) {
				t.Errorf("%d syncs behind, the subscription ends with %v", behind, err)
			}
		})
	}
}

// Every chunk that is sent again is one more entry for the slow disks to sync.
func TestAWriteWaitsForSlowDisks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		disks := &slowDisks{hangsAfter: 8 * time.Second}
		out := newSender("n1", 1, func([]byte) error { return nil }, disks, resendAfter, resendPause)
		defer out.close()
		n := &Node{o: &Options{disks: disks}, replicated: &replicatedLog{out: out}}
		n.view.init("n1")
		n.view.members = []Member{{Name: "n1"}}
		out.begin(1, nil)
		for range 15 {
			disks.note("n1", 2*time.Second)
			time.Sleep(time.Second)
		}
		if n.updateAvailability(time.Now()); n.replicated.Available() != nil || out.resent.Load() != 0 {
			t.Errorf("%d chunks were sent again, and writes get the error %v", out.resent.Load(), n.replicated.Available())
		}
	})
}
