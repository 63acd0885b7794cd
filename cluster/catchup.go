package cluster

import (
	"context"
	"fmt"
	"time"
)

// Kafka partitions are assigned to a node as soon as its join is committed, but it can serve them
// only after applying that entry. A node therefore catches up before it joins.

const (
	// A catch-up round faster than shortRound leaves little backlog, so the node can join.
	shortRound = 500 * time.Millisecond
	// roundsMax limits the catch-up rounds, so that a node can join even if it barely keeps up.
	roundsMax = 8
)

// catchUp waits until the local log has applied nearly all entries of the replicated log.
func (n *Node) catchUp(ctx context.Context) error {
	kept, hasFreeSpace := time.Now(), n.freeSpaceTimer()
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
		if !hasFreeSpace() {
			return n.p.Fault()
		}
		if n.held != nil && time.Since(kept) > copyIdle/4 {
			kept = time.Now()
			n.held.keep(ctx) // on failure, the apply loop reports any trimmed entries
		}
		return nil
	}
	return inRounds(func() (time.Duration, error) { return n.applyToEnd(ctx, check) })
}

// inRounds repeats a catch-up round, each of which applies the entries written during the previous
// one. It stops if two consecutive rounds get no faster, because the backlog is then growing.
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

// applyToEnd waits until the node has applied the replicated log up to its current end, and returns
// the time taken. It stops if check returns an error.
func (n *Node) applyToEnd(ctx context.Context, check func(context.Context) error) (time.Duration, error) {
	var target uint64
	err := retry(ctx, n.o, "looking up the last entry of the replicated log", func(ctx context.Context) error {
		info, err := n.s.info(ctx)
		if err == nil {
			target = info.State.LastSeq
			n.replicated.noteSequence(target)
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

// whyNotJoined returns the reason for the "still joining" log message.
func (n *Node) whyNotJoined() string {
	if known, at := n.replicated.known.Load(), n.replicated.applied(n.store); at < known {
		return fmt.Sprintf("%d entries of the replicated log are not applied yet", known-at)
	}
	return "this node's join request has not been replicated yet; the cluster may have no majority or no leader"
}
