package e2e

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
)

func TestAReleaseGetsEveryFileThatTheManualNames(t *testing.T) {
	t.Parallel()
	root, err := harness.Root()
	must(t, err)
	out := t.TempDir()
	execute(t, root, nil, "scripts/manual-files.sh", out)
	wantWholeManual(t, out)
}

// wantWholeManual checks that dir has the manual, and each file that it links to or deploys with.
func wantWholeManual(t *testing.T, dir string) {
	t.Helper()
	names := []string{"README.md", "docs/operate/kubernetes.md", "deploy/debian/polylog.service", "docker-compose.yml"}
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(page string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(page) != ".md" {
			return err
		}
		text, err := os.ReadFile(filepath.Join(dir, page))
		names = append(names, regexp.MustCompile(`\b(deploy/[\w/-]+\.\w+|scripts/[\w-]+\.sh)`).FindAllString(string(text), -1)...)
		for _, link := range regexp.MustCompile(`\]\(([^):#]+)[)#]`).FindAllSubmatch(text, -1) {
			names = append(names, filepath.Join(filepath.Dir(page), string(link[1])))
		}
		return err
	}))
	if len(names) < 100 {
		t.Errorf("the manual in %s names only %q", dir, names)
	}
	for _, name := range names {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			t.Error(err)
		}
	}
}
