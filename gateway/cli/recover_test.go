package cli

import (
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/cluster"
)

func TestARecoveryFromSeveralDirectoriesLeavesNoEntryBehind(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		all       []*cluster.Survivor
		isRefused bool
	}{
		"the gap is filled": {[]*cluster.Survivor{{Position: 9}, {Position: 2, Stranded: 7}}, false},
		"a gap stays":       {[]*cluster.Survivor{{Position: 5}, {Position: 2, Stranded: 7}}, true},
		"a lone directory":  {[]*cluster.Survivor{{Position: 2, Stranded: 7}}, false},
	} {
		err := checkNothingLeftBehind(c.all, c.all[0])
		if (err != nil) != c.isRefused || err != nil && !strings.Contains(err.Error(), "-accept-loss") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
