package tier

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore/bucket/pieces"
	"github.com/polylog-broker/polylog/logstore/logging"
	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestLateSnapshotWarningSaysWhatIsMissing(t *testing.T) {
	t.Parallel()
	var line string
	o := &Owner{log: logging.To(seed.Logger(func(format string, args ...any) { line = fmt.Sprintf(format, args...) }))}
	a := &attempt{o: o, listed: map[string]int64{pieces.Folder("") + "here": 1}}
	of := func(size int64, sum string) *Snapshot {
		return &Snapshot{Files: []snapshotFile{{Size: size, Pieces: []string{sum}}}}
	}
	for s, want := range map[*Snapshot]string{
		of(1, "here"): "",
		of(1, "late"): ". It is incomplete now",
		of(2, "here"): ". It is incomplete now", // the piece is truncated
		nil:           ". Its list is unreadable now",
	} {
		a.reportLate(7, s, time.Time{})
		rest, isWarned := strings.CutPrefix(line, sparedWarning(7, time.Time{}))
		if got, _, _ := strings.Cut(rest, ";"); !isWarned || got != want {
			t.Errorf("the log says %q, want the addition %q", line, want)
		}
	}
}

func TestForeignPiecesAreSparedUpToALimit(t *testing.T) {
	t.Parallel()
	o, names := &Owner{uploaded: map[string]bool{"own": true}}, []string{"own"}
	for i := range foreignPiecesMax {
		names = append(names, fmt.Sprint(i))
	}
	if got := o.withoutForeign(names); !slices.Equal(got, []string{"own"}) {
		t.Errorf("at the limit, %d pieces may be deleted", len(got))
	}
	names = append(names, "one more")
	if got := o.withoutForeign(names); !slices.Equal(got, names) {
		t.Errorf("beyond the limit, %d of %d pieces may be deleted", len(got), len(names))
	}
}
