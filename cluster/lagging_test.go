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
		name         string
		entries, lag uint64
		change       func(*scene)
		want         bool
	}{
		{"all keep up", 1000, few, calm, false},
		{"a follower lags", many, many, calm, true},
		{"the last snapshot is recent", few, 1000, calm, false},
		{"the follower's disk is slow", many, many, func(s *scene) { s.b.slowSync = slowWarning }, true},
		{"the leader's disk is slow", many, many, func(s *scene) { s.a.slowSync = slowWarning }, false},
		{"a replica is paused", many, 0, func(s *scene) { s.b.beat.Paused = true }, true},
		{"it was paused when last heard", many, 0, func(s *scene) { s.b.beat.Paused, s.b.silence = true, quietAfter }, false},
	} {
		s := calmScene()
		c.change(s)
		if got := s.shouldSnapshot(c.entries, []*server.Peer{{}, {Lag: c.lag}}); got != c.want {
			t.Errorf("%s: a snapshot is taken: %v", c.name, got)
		}
	}
}
