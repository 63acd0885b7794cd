package cluster

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
)

// roundTrip is how long the first chunk of a roundsStand takes.
const roundTrip = 20 * time.Millisecond

// roundsStand is the sender of node n1, and what it has sent since its join.
type roundsStand struct {
	*sender
	t       *testing.T
	sent    sync.Mutex
	chunks  []roster.Chunk
	notices []notice
}

func withRounds(t *testing.T, syncTime time.Duration, test func(s *roundsStand)) {
	synctest.Test(t, func(t *testing.T) {
		s := &roundsStand{t: t}
		s.sender = newSender("n1", 1, func(b []byte) error {
			s.sent.Lock()
			defer s.sent.Unlock()
			s.chunks = append(s.chunks, roster.SplitChunk(b))
			return nil
		}, nil, resendAfter, resendPause)
		defer s.close()
		s.useRounds(func() time.Duration { return syncTime }, func(n notice) { s.notices = append(s.notices, n) })
		s.begin(1, nil)
		time.Sleep(roundTrip)
		s.order("n1", 1)
		test(s)
	})
}

func (s *roundsStand) order(writer string, number uint64) {
	if writer == "n1" {
		s.seen(1, number, time.Now())
	}
	s.noteOrdered(&roster.Chunk{Writer: writer, Incarnation: 1, Number: number}, time.Now())
}

func (s *roundsStand) hear(writer string, number uint64, opens bool) {
	n, ok := parseNotice(notice{writer, chunkRef{1, number}, opens}.encode())
	if !ok {
		s.t.Fatal("a notice cannot be read")
	}
	s.noticed(n, time.Now())
}

func (s *roundsStand) write(size int) {
	must(s.t, s.propose(s.t.Context(), make([]byte, size)))
	synctest.Wait()
}

// writeLate proposes when a round of n2 can no longer be joined.
func (s *roundsStand) writeLate(size int) {
	s.hear("n2", 7, true)
	time.Sleep(roundTrip / 2)
	s.write(size)
}

func (s *roundsStand) expect(chunks int, when string) {
	s.t.Helper()
	synctest.Wait()
	s.sent.Lock()
	defer s.sent.Unlock()
	if got := len(s.chunks) - 1; got != chunks {
		s.t.Fatalf("%s, %d chunks were sent in place of %d", when, got, chunks)
	}
}

func TestALoneWriterNeverWaitsForARound(t *testing.T) {
	t.Parallel()
	withRounds(t, roundTrip/2, func(s *roundsStand) {
		for i := 1; i <= 5; i++ {
			s.write(10)
			s.expect(i, "after a proposal")
			if n := s.notices[i-1]; !n.opens || n.chunk.number != s.chunks[i].Number {
				s.t.Errorf("the notice of chunk %d is %+v", s.chunks[i].Number, n)
			}
			time.Sleep(roundTrip)
			s.order("n1", uint64(i+1))
		}
	})
}

func TestAllThatComesEarlyInARoundJoinsIt(t *testing.T) {
	t.Parallel()
	withRounds(t, roundTrip/2, func(s *roundsStand) {
		s.hear("n2", 7, true)
		for range 10 {
			s.write(10)
		}
		s.expect(smallWindow, "while the round is open")
		if s.awaitRound(time.Now()) {
			s.t.Error("awaitRound has waited for a round that could be joined")
		}
		time.Sleep(roundTrip / joinsPerTrip)
		s.expect(smallWindow+1, "when the round closes")
		if waiting := s.waitingBytes() - int64(s.flightBytes); waiting > 0 {
			s.t.Errorf("%d bytes have missed the round", waiting)
		}
		s.write(10)
		s.expect(smallWindow+1, "after the round has closed")
	})
}

func TestALateChunkWaitsForAllWritersOfTheRound(t *testing.T) {
	t.Parallel()
	withRounds(t, roundTrip/2, func(s *roundsStand) {
		s.writeLate(10)
		s.hear("n3", 4, false)
		s.order("n2", 7)
		s.order("n3", 3)
		s.expect(0, "before the round's last chunk")
		s.order("n3", 4)
		s.expect(1, "after the round's last chunk")
	})
}

func TestAChunkWaitsNoLongerThanItsRoundLasts(t *testing.T) {
	t.Parallel()
	for event, happen := range map[string]func(s *roundsStand){
		"the round's end":    func(s *roundsStand) { s.order("n2", 7) },
		"the writer's death": func(*roundsStand) { time.Sleep(tripsPerRound * roundTrip) },
		"an election":        func(s *roundsStand) { s.resendToNewLeader(time.Now()) },
		"the next round":     func(s *roundsStand) { s.hear("n3", 4, true) },
		"a large chunk": func(s *roundsStand) {
			s.noteOrdered(&roster.Chunk{Writer: "n3", Body: make([]byte, smallBytes)}, time.Now())
		},
	} {
		withRounds(t, roundTrip/2, func(s *roundsStand) {
			s.writeLate(10)
			waited := make(chan bool, 1)
			go func() { waited <- s.awaitRound(time.Now()) }()
			s.expect(0, "before "+event)
			early := len(waited)
			happen(s)
			s.expect(1, "after "+event)
			if early > 0 || len(waited) == 0 || !<-waited {
				s.t.Errorf("awaitRound did not wait until %s", event)
			}
		})
	}
}

func TestALargeChunkWaitsForNoRound(t *testing.T) {
	t.Parallel()
	withRounds(t, roundTrip/2, func(s *roundsStand) {
		s.writeLate(smallBytes)
		s.expect(1, "during a round")
	})
}

func TestANoticeThatComesAfterItsChunkHoldsNothingUp(t *testing.T) {
	t.Parallel()
	withRounds(t, roundTrip/2, func(s *roundsStand) {
		s.order("n2", 7)
		s.writeLate(10)
		s.expect(1, "after the notice")
	})
}

func TestThereAreNoRoundsUnlessSyncsMakeUpTheTrip(t *testing.T) {
	t.Parallel()
	for _, syncTime := range []time.Duration{0, roundSyncMin / 2, roundTrip / (roundSyncsMax + 1)} {
		withRounds(t, syncTime, func(s *roundsStand) {
			s.writeLate(10)
			s.expect(1, "with syncs of "+syncTime.String())
			if len(s.notices) > 0 {
				s.t.Errorf("notices were sent with syncs of %v", syncTime)
			}
		})
	}
}

func TestANoticeThatIsCutOffIsIgnored(t *testing.T) {
	t.Parallel()
	for size := range noticeHeader + 1 {
		if n, ok := parseNotice(make([]byte, size)); ok {
			t.Errorf("%d bytes were taken for %+v", size, n)
		}
	}
}
