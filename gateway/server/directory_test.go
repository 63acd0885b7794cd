package server

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/restored"
)

func TestABackupIsFoundSomeFoldersTooDeep(t *testing.T) {
	t.Parallel()
	for folder, isFound := range map[string]bool{
		"polylog": true, "backup/polylog": true, "a/b/c/d": true, "a/b/c/d/e": false, "aside-log-1/polylog": false,
	} {
		dir := t.TempDir()
		backup := filepath.Join(dir, folder)
		if err := os.MkdirAll(backup, 0o700); err != nil {
			t.Fatal(err)
		}
		s, err := logstore.Open(logstore.Options{Dir: backup, Offline: true})
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(s.Close(), checkNotAboveALog(dir, zap.NewNop()), restored.Mark(backup)); err != nil {
			t.Fatal(err)
		}
		err = checkNotAboveALog(dir, zap.NewNop())
		if (err != nil) != isFound || isFound && !strings.Contains(err.Error(), backup+" holds a backup") {
			t.Errorf("%s: got %v", folder, err)
		}
	}
}
