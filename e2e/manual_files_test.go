package e2e

import (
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
	s, err := readSource(os.DirFS(dir))
	must(t, err)
	names := []string{"README.md", "docs/kubernetes.md", "deploy/debian/polylog.service", "docker-compose.yml"}
	for _, page := range s.texts {
		if filepath.Ext(page.name) != ".md" {
			continue
		}
		names = append(names, regexp.MustCompile(`\b(deploy/[\w/-]+\.\w+|scripts/[\w-]+\.sh)`).FindAllString(string(page.text), -1)...)
		for _, link := range regexp.MustCompile(`\]\(([^):#]+)[)#]`).FindAllSubmatch(page.text, -1) {
			names = append(names, filepath.Join(filepath.Dir(page.name), string(link[1])))
		}
	}
	if len(names) < 100 {
		t.Errorf("the manual in %s names only %q", dir, names)
	}
	for _, name := range names {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			t.Error(err)
		}
	}
}
