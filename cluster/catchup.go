package cluster

import (
	"context"
	"fmt"
	"time"
)

// A node gets its Kafka partitions when its join is ordered, and serves them when it has applied
// that join. So it joins only when little is left to apply before it.

const (
	// shortRound is a round of catching up during which the others cannot have written much.
	shortRound = 500 * time.Millisecond
	// roundsMax lets a node join under a load that it can barely follow.
	roundsMax = 8
)

// catchUp waits until the log has applied nearly all that the replicated log has.
func (n *Node) catchUp(ctx context.Context) error {
	kept, hasRoom := time.Now(), n.roomTimer()
	check := func(ctx context.Context) error {
		select {
		case e := <-n.events:
			if e == eventLost {
				return n.replicated.whyLost()
			}
		default:
		}
		if err := n.store.Failure(); err != nil {
			return err
		}
		if !hasRoom() {
			return n.p.Fault()
		}
		if n.held != nil && time.Since(kept) > copyIdle/4 {
			kept = time.Now()
			n.held.keep(ctx) // if what is needed is trimmed, following says so
		}
		return nil
	}
	return inRounds(func() (time.Duration, error) { return n.applyToEnd(ctx, check) })
}

// inRounds repeats a round, each of which applies what was written during the one before. It gives
// up when two in a row were not shorter, since the rest then only grows.
func inRounds(round func() (time.Duration, error)) error {
	var before time.Duration
	setbacks := 0
	for i := range roundsMax {
		took, err := round()
		setbacks++
		if i == 0 || took < before {
			setbacks = 0
		}
		if err != nil || took < shortRound || setbacks == 2 {
			return err
		}
		before = took
	}
	return nil
}

// applyToEnd waits until the log has applied what the replicated log has now, and returns how long
// that took. An error of check ends the wait.
func (n *Node) applyToEnd(ctx context.Context, check func(context.Context) error) (time.Duration, error) {
	var target uint64
	err := retry(ctx, n.o, "looking up the last entry of the replicated log", func(ctx context.Context) error {
		info, err := n.s.info(ctx)
		if err == nil {
			target = info.State.LastSeq
			n.replicated.know(target)
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	began, first := time.Now(), n.replicated.applied(n.store)
	err = retry(ctx, n.o, "catching up", func(ctx context.Context) error {
		if err := check(ctx); err != nil {
			return &permanentError{err}
		}
		if at := n.replicated.applied(n.store); at < target {
			return fmt.Errorf("%d of %d entries are applied", at-first, target-first)
		}
		return nil
	})
	return time.Since(began), err
}

// whyNotJoined completes "still joining: ".
func (n *Node) whyNotJoined() string {
	if known, at := n.replicated.known.Load(), n.replicated.applied(n.store); at < known {
		return fmt.Sprintf("%d entries of the replicated log are not applied yet", known-at)
	}
	return "this node's join request has not been replicated yet; the cluster may have no majority or no leader"
}
