package cluster

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

func TestANodeCatchesUpUntilTheRestIsSmall(t *testing.T) {
	t.Parallel()
	for what, millis := range map[string][]time.Duration{ // of each round that is expected
		"an idle cluster":           {0},
		"a long absence":            {60_000, 10_000, 2000, 400},
		"a stall on the way":        {9000, 3000, 5000, 1000, 200},
		"a load that it barely can": {9900, 9800, 9700, 9600, 9500, 9400, 9300, 9200},
		"a load that it cannot":     {1000, 2000, 4000},
	} {
		rounds := 0
		err := inRounds(func() (time.Duration, error) {
			if rounds++; rounds > len(millis) {
				return 0, errors.New("a round too many")
			}
			return millis[rounds-1] * time.Millisecond, nil
		})
		if err != nil || rounds != len(millis) {
			t.Errorf("%s: %d rounds, want %d: %v", what, rounds, len(millis), err)
		}
	}
	if err := inRounds(func() (time.Duration, error) { return time.Minute, ErrGone }); !errors.Is(err, ErrGone) {
		t.Errorf("a round that fails gives %v", err)
	}
}

func TestAJoiningNodeThatIsBehindBlamesNoMajority(t *testing.T) {
	t.Parallel()
	store, err := logstore.Open(logstore.Options{Dir: t.TempDir(), SegmentBytes: smallSegments})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	n := &Node{replicated: &replicatedLog{}, store: store}
	n.replicated.last.Store(60)
	if why := n.whyNotJoined(); !strings.Contains(why, "no majority") {
		t.Errorf("with all applied, it says %q", why)
	}
	n.replicated.noteSequence(100)
	if why := n.whyNotJoined(); !strings.HasPrefix(why, "40 entries") {
		t.Errorf("with 40 entries to apply, it says %q", why)
	}
}
