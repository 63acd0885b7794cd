package kafka

import (
	"strings"
	"testing"
	"time"
)

func TestOverlongNamesUseUpTheRoomOfFetchSessions(t *testing.T) {
	sessions := newFetchSessions(10, time.Now)
	sessions.capacity = 100
	for length, fits := range map[int]bool{249: true, 30_000: false} {
		targets := []fetchTarget{{fetchKey: fetchKey{name: strings.Repeat("x", length)}}}
		if id := sessions.create(targets, make([]fetchResult, 1), false, account{}, nil); (id != 0) != fits {
			t.Errorf("a name of %d bytes gets the session %d", length, id)
		}
	}
}
