package cluster

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestANodeBypassesItsReplicaOnlyIfASlowerDiskHoldsItBack(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		own, second, third time.Duration // fsync times
		gain               uint64        // entries of the own replica for every 3 of the others
		want               error
	}{
		"a slower disk":               {12 * ms, 4 * ms, 4 * ms, 1, errSlowerDisk},
		"a slower disk that keeps up": {12 * ms, 4 * ms, 4 * ms, 3, nil},
		"equal disks":                 {5 * ms, 4 * ms, 4 * ms, 1, nil},
		"a slow majority":             {12 * ms, 12 * ms, 4 * ms, 1, nil},
		"peers of an older release":   {12 * ms, 0, 0, 1, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := &replicatedLog{o: &Options{Node: "n1"}, b: &natsServer{name: "n1-x"}}
			r.b.syncTime.Store(int64(c.own))
			peer := func(name string, b beat) peerState {
				return peerState{Member: Member{Name: name}, contact: contact{beat: b}}
			}
			r.situation = func(time.Time) situation {
				return situation{self: nodeEpoch{Node: "n1"}, peers: []peerState{
					peer("n1", beat{Bypasses: r.bypass.isOn()}), peer("n2", beat{SyncTime: c.second}), peer("n3", beat{SyncTime: c.third}),
				}}
			}
			for i := range uint64(50) {
				time.AfterFunc(time.Duration(i)*100*ms, func() { r.last.Store(c.gain * i); r.noteSequence(3 * i) })
			}
			read := func(server string, limit time.Duration) error {
				ctx, cancel := context.WithTimeout(t.Context(), limit)
				defer cancel()
				return (&subscription{r: r, server: server, silence: time.Hour}).watch(ctx, avoidance{})
			}
			if err := read("n1-x", 5*time.Second); !errors.Is(err, c.want) {
				t.Fatalf("%s: the subscription ends with %v", name, err)
			}
			expectBypass := func(want bool) {
				t.Helper()
				err := read("n2-x", 2*slowSyncTTL)
				warnings := strings.Join(r.situation(time.Now()).bypassWarnings(), "")
				if err != nil || r.prefers("n1-x") == want || strings.Contains(warnings, "disk of node 'n1'") != want {
					t.Errorf("%s: want a bypass: %v; got the error %v and the warnings %q", name, want, err, warnings)
				}
			}
			expectBypass(c.want != nil)
			r.b.syncTime.Store(int64(4 * ms))
			expectBypass(false)
		})
	}
}

func TestASlowerDiskStaysReportedWhileAFastNodeIsDown(t *testing.T) {
	t.Parallel()
	const fast, slow = 4 * time.Millisecond, 12 * time.Millisecond
	for name, c := range map[string]struct {
		own, silence time.Duration // this node's fsync time, and how long n3 has been silent
		want         bool
	}{
		"a fast node is down":    {slow, time.Minute, true},
		"the disk has recovered": {fast, time.Minute, false},
		"all nodes run":          {slow, 0, false}, // bypassWatch decides, because it filters noise
	} {
		synctest.Test(t, func(t *testing.T) {
			quick := contact{beat: beat{SyncTime: fast}}
			s := situation{self: nodeEpoch{Node: "n1"}, peers: []peerState{
				{Member: Member{Name: "n1"}}, {Member: Member{Name: "n2"}, contact: quick},
				{Member: Member{Name: "n3"}, contact: quick, silence: c.silence},
			}}
			var b bypass
			b.extend()
			for range 2 * slowSyncTTL / beatEvery {
				time.Sleep(beatEvery)
				b.keepDuringOutage(s, c.own)
			}
			if b.isOn() != c.want {
				t.Errorf("%s: want a bypass: %v", name, c.want)
			}
		})
	}
}
