package cluster

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logging"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestANodeThatSaysThatItLeavesIsNotWaitedFor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		nodes := simNodes(t, 3)
		for _, n := range nodes {
			defer n.stop()
		}
		n := nodes[0].node()
		defer n.stop()
		n.o.GoneAfter = time.Hour
		synctest.Wait()
		n.takeLead(nodes[0].epoch)
		must(t, n.view.refresh(n.store))
		n.view.begin(nodes[0].epoch)
		n.noteBeat(&beat{Node: "n2", Epoch: nodes[1].epoch, Leaves: true}, time.Now())
		n.noteBeat(&beat{Node: "n3", Epoch: nodes[2].epoch}, time.Now())
		time.Sleep(leavingTimeout)
		n.lead(time.Now())
		time.Sleep(time.Minute)
		if second, third := n.Dead("n2", nodes[1].epoch), n.Dead("n3", nodes[2].epoch); !second || third {
			t.Errorf("the node that has left is gone: %v; the silent one: %v", second, third)
		}
	})
}

func TestWritesWaitForTheElectionAfterAHungDisk(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ leaves, refused time.Duration }{
		{9 * time.Second, 9*time.Second + stuckAfter},
		{15 * time.Second, stuckAfter + time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			out := newSender("n1", 1, func([]byte) error { return nil }, nil, resendAfter, resendPause)
			defer out.close()
			n := &Node{o: &Options{}, replicated: &replicatedLog{out: out}, store: new(logstore.Store)}
			n.o.Logger = seed.Logger(t.Logf)
			n.o.log = logging.To(seed.Logger(t.Logf))
			n.view.init("n1")
			n.view.members = []Member{{Name: "n1"}}
			out.begin(1, nil)
			for waited := time.Second; waited < time.Minute; waited += time.Second {
				time.Sleep(time.Second)
				n.noteBeat(&beat{Node: "n2", Leaves: waited >= c.leaves}, time.Now())
				n.updateAvailability(time.Now())
				if err := n.replicated.Available(); (err != nil) != (waited >= c.refused) {
					t.Fatalf("a node leaves after %v; after %v writes get the error %v", c.leaves, waited, err)
				}
			}
		})
	}
}

func TestTheStatusNamesHungDisks(t *testing.T) {
	t.Parallel()
	s := calmScene()
	s.a.beat.DiskWait, s.b.beat.Leaves, s.c.beat.DiskWait = 2*time.Second, true, 20*time.Second
	want := []string{
		"node 'b' has left, because its disk hangs; it returns when the disk answers",
		"the disk of node 'c' has not answered for 20s",
	}
	if got := s.hungWarnings(); !slices.Equal(got, want) {
		t.Errorf("the warnings are %q", got)
	}
}

func TestANodeWhoseDiskHangsLeavesAndReturns(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	m := c.nodes[0]
	var hangs atomic.Bool
	back := make(chan struct{})
	answer := sync.OnceFunc(func() { close(back) })
	defer answer()
	disk := vfs.NewMem()
	must(t, disk.MkdirAll(OrderDir(m.dir)))
	o := m.options()
	o.DiskTimeout = time.Second
	o.watched = vfs.NewFault(disk, func(vfs.Op) error {
		if hangs.Load() {
			<-back
		}
		return nil
	})
	c.start()
	m.stop()
	var err error
	m.p, err = Start(o)
	must(t, err)
	m.n, err = m.p.Open(limited(t), logstore.Options{Dir: m.dir, SegmentBytes: smallSegments})
	must(t, err)
	_, err = m.n.Join(limited(t), Member{})
	must(t, err)
	c.await("the Raft groups of the embedded server are found", func() bool { return len(natsd.RaftGroups(m.p.b.srv)) == 2 })

	hangs.Store(true)
	select {
	case <-m.n.Over():
	case <-limited(t).Done():
		t.Fatal("the node is a member still")
	}
	if !errors.As(m.n.Err(), new(*FaultError)) {
		t.Errorf("the node ended with %v", m.n.Err())
	}
	must(t, m.n.Leave(limited(t)))
	c.nodes[1].put("meanwhile", nil)

	answer()
	must(t, m.p.AwaitDiskSpace(limited(t)))
	m.stop()
	must(t, m.start(limited(t)))
	c.equal()
}
