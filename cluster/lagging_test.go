package cluster

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"
)

func TestWhenALeaderTakesASnapshotForAFollower(t *testing.T) {
	t.Parallel()
	const many, few = snapshotAfter, snapshotAfter - 1
	calm := func(*scene) {}
	for _, c := range []struct {
		name   string
		lag    uint64 // of b
		change func(*scene)
		want   bool
	}{
		{"all keep up", few, calm, false},
		{"a follower lags", many, calm, true},
		{"the follower's disk is slow", many, func(s *scene) { s.b.slowSync = slowWarning }, true},
		{"the leader's disk is slow", many, func(s *scene) { s.a.slowSync = slowWarning }, false},
		{"a replica is paused", 0, func(s *scene) { s.b.beat.Paused = true }, true},
		{"it was paused when last heard", 0, func(s *scene) { s.b.beat.Paused, s.b.silence = true, quietAfter }, false},
		{"one lags and the other is paused", many, func(s *scene) { s.c.beat.Paused = true }, false},
		{"one lags and the other has ended", many, func(s *scene) { s.c.end() }, false},
	} {
		s := calmScene()
		c.change(s)
		replicas := []*server.Peer{{ID: string(voterOf("a"))}, {ID: string(voterOf("b")), Lag: c.lag}, {ID: string(voterOf("c"))}}
		if got := s.shouldSnapshot(replicas); got != c.want {
			t.Errorf("%s: a snapshot is taken: %v", c.name, got)
		}
	}
}
