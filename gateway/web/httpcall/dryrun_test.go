package httpcall

import (
	"strings"
	"testing"
)

func TestADryRunIsSeenInWideTextWithoutAByteOrderMark(t *testing.T) {
	little := strings.Join(strings.Split(`{"dry_run":true}`, ""), "\x00")
	for _, body := range []string{little + "\x00", "\x00" + little} {
		var d dryRun
		d.searchText([]byte(body), false)
		if !d.yes {
			t.Errorf("%q is not taken for a dry run", body)
		}
	}
}
