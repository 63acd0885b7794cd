package cluster

import (
	"testing"
	"time"
)

// The link sends the pieces one after another, and each is asked for when an earlier one has come.
func TestPiecesAreAsLargeAsTheLinkCarriesWithoutDelay(t *testing.T) {
	t.Parallel()
	for _, link := range []struct {
		bytesPerSecond int
		distance       time.Duration
		least          int // size of the last piece
	}{
		{1e6 / 8, 0, minPieceBytes},
		{10e6 / 8, 0, minPieceBytes},
		{1e9 / 8, 0, copyPiece},
		{1e9 / 8, 700 * time.Millisecond, copyPiece},
	} {
		type asked struct {
			size     int
			at, come time.Duration
		}
		var pace piecePace
		var flight []asked
		var now, free time.Duration
		for range 500 {
			for len(flight) < copyAhead {
				size := pace.size()
				free = max(free, now) + time.Duration(size)*time.Second/time.Duration(link.bytesPerSecond)
				flight = append(flight, asked{size, now, free + link.distance})
			}
			if free-now >= quietAfter {
				t.Fatalf("%+v: a heartbeat waits for %v", link, free-now)
			}
			p := flight[0]
			flight, now = flight[1:], p.come
			pace.note(p.size, now-p.at)
		}
		if pace.size() < link.least {
			t.Errorf("%+v: the pieces have %d bytes", link, pace.size())
		}
	}
}
