package logstore

import (
	"bytes"
	"errors"
	"testing"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestAnArchiveIsRestoredWholeOrNotAtAll(t *testing.T) {
	t.Parallel()
	_, disk := take(t)
	s := openMem(t, disk)
	defer mustClose(t, s)
	mustCommit(t, s, Put("in the active segment", nil))
	want := &taken{}
	want.seq, want.hash = s.Hash()
	snapshot, err := s.Snapshot(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	mustCommit(t, s, Put("too late", nil))
	var archive bytes.Buffer
	if err := errors.Join(snapshot.WriteArchive(&archive), snapshot.Close()); err != nil {
		t.Fatal(err)
	}
	const block = 512 // of tar, whose archives end with two empty ones
	to := vfs.NewMem()
	for size := 0; size < archive.Len()-2*block; size += block {
		err := RestoreArchive(to, "d", bytes.NewReader(archive.Bytes()[:size]))
		if unfinished, _ := Unfinished(to, "d"); err == nil || !unfinished {
			t.Fatalf("%d of %d bytes: %v, unfinished: %v", size, archive.Len(), err, unfinished)
		}
	}
	if err := RestoreArchive(to, "d", &archive); err != nil {
		t.Fatal(err)
	}
	want.isAt(t, to, "d")
}
