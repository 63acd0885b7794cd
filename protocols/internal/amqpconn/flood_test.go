package amqpconn

import "testing"

func TestAWideWriteBatchWaitsOnlyWhileTheReaderFillsIt(t *testing.T) {
	for what, c := range map[string]struct {
		isWide                   bool
		backlog, hurried, wanted int
	}{
		"a flood":               {true, 1000, 0, wideMessages - 1},
		"a short backlog":       {true, 5, 0, 5 + idleTurnsMax},
		"a lone message":        {true, 0, 0, idleTurnsMax},
		"a reader that flushes": {true, 1000, 1, 0},
		"a few queues":          {false, 1000, 0, 0},
	} {
		g := &writeBatch[int]{isWide: c.isWide, results: make([]PublishResult[int], 1)}
		p, turns := &committer[int]{filling: g, hurried: c.hurried}, 0
		p.mu.Lock()
		p.awaitFlood(func() {
			if turns++; turns <= c.backlog {
				g.results = append(g.results, PublishResult[int]{})
			}
		})
		p.mu.Unlock()
		if turns != c.wanted {
			t.Errorf("%s: the commit waits for %d turns, want %d", what, turns, c.wanted)
		}
	}
}
