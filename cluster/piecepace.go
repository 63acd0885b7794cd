package cluster

import (
	"sync"
	"time"
)

// A log copy shares its link with heartbeats, which queue behind it. The piece size therefore
// adapts to what the link carries without delay, and a piece is not requested again while it may
// still be in flight.

const (
	minPieceBytes = 16 << 10
	// pieceDelay is the latency above the fastest round trip at which the piece size is halved.
	pieceDelay = 500 * time.Millisecond
)

// piecePace adapts a copy's piece size and timeout to the measured round trips. The zero value is
// ready to use.
type piecePace struct {
	mu               sync.Mutex
	doublings        int // the piece size is minPieceBytes << doublings
	quickest, latest time.Duration
}

func (p *piecePace) size() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return minPieceBytes << p.doublings
}

// wait returns how long a piece may take after a number of failed tries. It stays below copyIdle,
// after which the source node closes the copy.
func (p *piecePace) wait(failed int) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return min(max(copyTimeout, 4*p.latest)<<min(failed, 2), copyIdle*2/3)
}

// note records a piece's round-trip time, or its timeout. Pieces requested before a size change
// cannot repeat that change, because they reflect an earlier state of the link.
func (p *piecePace) note(bytes int, took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.latest = took
	if p.quickest == 0 || took < p.quickest {
		p.quickest = took
	}
	switch size, delay := minPieceBytes<<p.doublings, took-p.quickest; {
	case delay > pieceDelay && bytes <= size && p.doublings > 0:
		p.doublings--
	case delay < pieceDelay/8 && bytes == size && size < copyPiece:
		p.doublings++
	}
}
