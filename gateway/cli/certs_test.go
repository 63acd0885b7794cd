package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCertsKeepsWhatItWasNotAskedToReplace(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "certs")
	run := func(args, wrote string, status int) {
		t.Helper()
		code, out, errOut := output(func(env Env) int {
			return Run(t.Context(), env, append([]string{"certs", dir}, strings.Fields(args)...))
		})
		var stems []string
		for line := range strings.Lines(out) {
			if rest, is := strings.CutPrefix(line, "wrote "+dir+"/"); is {
				stem, _, _ := strings.Cut(rest, ".pem")
				stems = append(stems, stem)
			}
		}
		if code != status || strings.Join(stems, " ") != wrote {
			t.Errorf("%q: status %d, wrote %q: %s", args, code, stems, errOut)
		}
	}
	run("", "ca server", ExitOK)
	run("-client alice", "client-alice", ExitOK)
	run("-host broker.example", "server", ExitOK)
	run("-host broker:5671", "", ExitUsage)
	run("-client ../alice", "", ExitUsage)
	if key, err := os.Stat(filepath.Join(dir, "ca.key")); err != nil || key.Mode().Perm() != 0o600 {
		t.Errorf("the authority's key: %v, %v", key, err)
	}
	if err := os.Remove(filepath.Join(dir, "ca.key")); err != nil {
		t.Fatal(err)
	}
	run("", "", ExitFailed)
}
