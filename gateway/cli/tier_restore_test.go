package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestAFailedRestoreNamesTheNextStep(t *testing.T) {
	t.Parallel()
	for cause, ending := range map[error]string{
		vfs.ErrNoSpace:      "Make room for 3.0 MiB, and run the command again",
		context.Canceled:    "interrupted, and dir holds no log. Run the command again",
		vfs.ErrLocked:       vfs.ErrLocked.Error(),
		io.ErrUnexpectedEOF: "-list and -snapshot",
	} {
		if err := explainRestore(fmt.Errorf("a piece: %w", cause), "dir", 3<<20); !strings.HasSuffix(err.Error(), ending) {
			t.Errorf("%q does not end with %q", err, ending)
		}
	}
}

func TestLookingAtHalfARestoreLetsItGoOn(t *testing.T) {
	t.Parallel()
	dir := logDir(t)
	if err := os.WriteFile(filepath.Join(dir, "restoring"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, out, _ := check(t, dir); !strings.Contains(out, "run the restore again") || strings.Contains(out, "-repair") {
		t.Errorf("check says:\n%s", out)
	}
	_, _, said := output(func(env Env) int { return Run(t.Context(), env, []string{"cluster", "recover", dir}) })
	if !strings.Contains(said, "unfinished copy") {
		t.Errorf("cluster recover says %q", said)
	}
	if err := checkNew(dir); err != nil {
		t.Error(err)
	}
}

func TestRestoreChecksTheBucketAgainstItsOwnDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, dir := range []string{"data/bucket", "new/bucket"} {
		if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(dir+"/.polylog-bucket", nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	for args, want := range map[string]string{
		"data/bucket new/other": "has no snapshot",
		"data/bucket -list":     "has no snapshot",
		"new/bucket new":        "lies in the data directory",
	} {
		line := strings.Fields("tier restore -set tier.url=" + args)
		if _, _, said := output(func(env Env) int { return Run(t.Context(), env, line) }); !strings.Contains(said, want) {
			t.Errorf("%s says %q, want %q", line, said, want)
		}
	}
}
