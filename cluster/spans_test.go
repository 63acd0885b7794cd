package cluster

import (
	"testing"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
)

func TestPiecesAreKeptUntilTheLogIsDurableBehindThem(t *testing.T) {
	r := newReplicatedLog(&Options{}, nil, &stream{}, nil)
	defer r.out.close()
	r.roster = roster.New()
	r.begin(0)
	for i, k := range []roster.Kind{roster.KindJoin, roster.KindPart, roster.KindPart, roster.KindLast} {
		message := append(roster.BeginChunk(nil, k, "n1", 1, 1), "{}"...)
		roster.FinishChunk(message, uint64(i+1))
		must(t, r.message(t.Context(), uint64(i+1), message, func(uint64, []byte) error { return nil }))
	}
	for _, c := range []struct{ sequence, place, want uint64 }{{1, 0, 1}, {3, 0, 2}, {4, 0, 2}, {4, 1, 4}} {
		if got := r.neededFrom(r.s.number(c.sequence, int(c.place))); got != c.want {
			t.Errorf("%+v: the stream is needed from %d", c, got)
		}
	}
}
