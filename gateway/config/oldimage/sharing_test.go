package oldimage

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestImageServicesThatShareAVolumeKeepTheirOwnLogs(t *testing.T) {
	volume := t.TempDir()
	// In this root, the volume has its real path, and there is no mount table.
	root := t.TempDir()
	if err := errors.Join(os.MkdirAll(filepath.Dir(root+volume), 0o700), os.Symlink(volume, root+volume)); err != nil {
		t.Fatal(err)
	}
	find := func(host string) *Storage {
		s := New([]string{"POLYLOG_CONTAINER_GUESS=true", "RABBITMQ_MNESIA_BASE=" + volume, "HOSTNAME=" + host}, root).
			FindStorage(imageData, "polylog", false)
		return &s
	}
	start := func(host string) (dir string, stop func()) {
		s := find(host)
		stop, err := s.Claim()
		if err := errors.Join(err, os.MkdirAll(s.Dir, 0o700), os.WriteFile(s.Dir+"/1.seg", nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		return s.Dir, stop
	}
	first, stopFirst := start("0123456789ab")
	second, stopSecond := start("billing")
	if first != volume+"/polylog" || !strings.HasPrefix(second, first+"-") || !find("billing").IsShared() {
		t.Errorf("the directories are %s and %s", first, second)
	}
	if _, err := find("ba9876543210").Claim(); err == nil || !strings.Contains(err.Error(), "POLYLOG_DATA") {
		t.Errorf("a second container of the first service got %v", err)
	}
	stopFirst()
	stopSecond()
	for host, want := range map[string]string{"billing": second, "ba9876543210": first, "renamed": first} {
		dir, stop := start(host)
		if stop(); dir != want {
			t.Errorf("%s restarted in %s, want %s", host, dir, want)
		}
	}
}
