package logstore

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestANewestSegmentThatIsMissingOrShortIsDamage(t *testing.T) {
	t.Parallel()
	for name, keep := range map[string]int{"missing": -1, "empty": 0, "cut within an entry": 5000, "cut after its entries": 40 << 10} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := vfs.NewMem()
			s := openMem(t, m, func(o *Options) { o.manualCheckpoints = true })
			sh := newShard(t, s, "q")
			for i := range 70 {
				mustCommit(t, s, AppendBatch(sh, batchOf(1, fmt.Sprintf("%01000d", i))))
			}
			await(t, func() bool { // the first segment is sealed in the background
				s.mu.RLock()
				defer s.mu.RUnlock()
				return s.segs.sealing == nil
			})
			m = m.Crash(vfs.CrashPlan{Kind: vfs.KeepAll})
			s.Close()
			newest := "d/" + segmentName(2, 0)
			content, err := m.Contents(newest)
			if err != nil || !bytes.Contains(content, []byte("00069")) {
				t.Fatalf("the second segment is not the newest: %v", err)
			}
			if keep < 0 {
				err = m.Remove(newest)
			} else {
				err = m.Put(newest, content[:keep])
			}
			if err != nil {
				t.Fatal(err)
			}
			r, err := Check(t.Context(), m, "d", nil)
			if err != nil || r.OK() || strings.Contains(fmt.Sprint(r.Notes), "confirmed") {
				t.Errorf("the check gave %v, with %v and %v", err, r.Problems, r.Notes)
			}
			for range 2 { // a start that was refused leaves the evidence
				if _, err := Open(Options{Dir: "d", FS: m}); !errors.As(err, new(*CorruptError)) {
					t.Fatalf("opening gave %v", err)
				}
			}
			s = openMem(t, m, func(o *Options) { o.Repair = true })
			if len(s.Recovery.Damage) == 0 || s.Recovery.TornFile != "" {
				t.Errorf("the repair reports %+v", s.Recovery)
			}
			mustClose(t, s)
			mustClose(t, openMem(t, m))
		})
	}
}
