package cluster

import (
	"sync"
	"time"
)

// The pieces of a copy share their link with the heartbeats, which wait behind them. So pieces are
// only as large as the link carries without delay, and none is asked for again while it may be on
// its way.

const (
	// leastPiece is the size of the first pieces, and of the smallest.
	leastPiece = 16 << 10
	// pieceDelay is how much longer than the quickest piece another may take.
	pieceDelay = 500 * time.Millisecond
)

// piecePace follows the round trips of one copy. The zero value is that of a new copy.
type piecePace struct {
	mu               sync.Mutex
	doublings        int // of leastPiece
	quickest, latest time.Duration
}

// size returns the size of the next piece.
func (p *piecePace) size() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return leastPiece << p.doublings
}

// wait returns how long a piece may take after a number of failed tries. The other node would close
// the copy during a wait of copyIdle.
func (p *piecePace) wait(failed int) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return min(max(copyTry, 4*p.latest)<<min(failed, 2), copyIdle*2/3)
}

// note takes in the round trip of a piece, or the time after which it was given up. Only pieces of
// the present size change that size, since the others tell of an earlier state of the link.
func (p *piecePace) note(bytes int, took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.latest = took
	if p.quickest == 0 || took < p.quickest {
		p.quickest = took
	}
	switch size, delay := leastPiece<<p.doublings, took-p.quickest; {
	case delay > pieceDelay && bytes <= size && p.doublings > 0:
		p.doublings--
	case delay < pieceDelay/8 && bytes == size && size < copyPiece:
		p.doublings++
	}
}
