package e2e

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// The test needs Linux with dpkg-deb, and builds nfpm the first time.
func TestPackagedBrokerRunsAsItsUnitSays(t *testing.T) {
	seed.Soak(t)
	root, err := harness.Root()
	must(t, err)
	out, system := t.TempDir(), t.TempDir()
	execute(t, root, []string{"IMAGE=registry.example.org:5000/shop/polylog"}, "scripts/package.sh", out, "v1.2.3-4-gabc", "linux/"+runtime.GOARCH)
	name := "polylog-v1.2.3-4-gabc-linux-" + runtime.GOARCH
	execute(t, out, nil, "sha256sum", "--check", "SHA256SUMS")
	execute(t, out, nil, "tar", "-xzf", name+".tar.gz")
	must(t, client.ExpectText(execute(t, out, nil, filepath.Join(out, name, "polylog"), "version"), "v1.2.3-4-gabc"))
	must(t, client.ExpectText(execute(t, out, nil, "dpkg-deb", "--field", name+".deb"), "Version: 1.2.3.4.gabc"))
	execute(t, out, nil, "dpkg-deb", "--extract", name+".deb", system)
	for _, file := range []string{"docs/operate/kubernetes.md", "deploy/prometheus-alerts.yaml", "deploy/grafana-dashboard.json", "deploy/chart/values.schema.json"} {
		execute(t, root, nil, "cmp", file, filepath.Join(out, name, file))
		execute(t, root, nil, "cmp", file, filepath.Join(system, "usr/share/doc/polylog", file))
	}
	wantWholeManual(t, filepath.Join(out, name))
	wantWholeManual(t, filepath.Join(system, "usr/share/doc/polylog"))
	wantImageAndChart(t, root, out, filepath.Join(out, name, "polylog"))

	unit, err := os.ReadFile(filepath.Join(system, "usr/lib/systemd/system/polylog.service"))
	must(t, err)
	_, line, _ := strings.Cut(string(unit), "\nExecStart=")
	line, _, _ = strings.Cut(line, "\n")
	start := strings.Fields(strings.ReplaceAll(" "+line, " /", " "+system+"/"))
	b := harness.Start(t, harness.Options{Alone: true, Binary: start[0], Args: start[2:]})
	wantOneLog(t, b)

	script := `. usr/share/bash-completion/completions/polylog; COMP_WORDS=(polylog import ka) COMP_CWORD=2; _polylog; echo "${COMPREPLY[@]}"`
	if got := execute(t, system, []string{"PATH=" + system + "/usr/bin"}, "bash", "-c", script); got != "kafka" {
		t.Errorf("bash completes `polylog import ka` by %q", got)
	}
}

// wantImageAndChart checks that the chart names the image, and that the image holds the binary.
func wantImageAndChart(t *testing.T, root, out, binary string) {
	const image, prefix = "registry.example.org:5000/shop/polylog:v1.2.3-4-gabc", "polylog-v1.2.3-4-gabc-"
	execute(t, root, nil, "scripts/chart.sh", "install")
	rendered := execute(t, out, nil, filepath.Join(root, "bin/kubernetes/helm/bin/helm"), "template", prefix+"chart.tgz",
		"--set", "prometheusRule.enabled=true")
	for _, text := range []string{image, "helm.sh/chart: polylog-1.2.3_4.gabc", "alert: PolylogNodeDown"} {
		must(t, client.ExpectText(rendered, text))
	}
	must(t, client.ExpectText(execute(t, out, nil, "cat", "SHA256SUMS"), prefix+"image.tar"))

	layout := t.TempDir()
	execute(t, out, nil, "tar", "-C", layout, "-xf", prefix+"image.tar")
	must(t, client.ExpectText(execute(t, layout, nil, "cat", "index.json"), image))
	type descriptor struct{ Digest string }
	var document struct{ Manifests, Layers []descriptor }
	path := func(d descriptor) string { return "blobs/" + strings.Replace(d.Digest, ":", "/", 1) }
	for file := "index.json"; document.Layers == nil; file = path(document.Manifests[0]) {
		must(t, json.Unmarshal([]byte(execute(t, layout, nil, "cat", file)), &document))
	}
	execute(t, layout, nil, "tar", "-xzf", path(document.Layers[0]))
	execute(t, layout, nil, "cmp", "polylog", binary)
	wantPublicRoots(t, layout)

	var forDocker []struct{ RepoTags, Layers []string }
	must(t, json.Unmarshal([]byte(execute(t, layout, nil, "cat", "manifest.json")), &forDocker))
	if len(forDocker) != 1 || !slices.Contains(forDocker[0].RepoTags, image) || !slices.Equal(forDocker[0].Layers, []string{path(document.Layers[0])}) {
		t.Errorf("Docker would load %+v", forDocker)
	}
}

func TestAReleaseCandidateSortsBeforeItsRelease(t *testing.T) {
	t.Parallel()
	root, err := harness.Root()
	must(t, err)
	_, noDpkg := exec.LookPath("dpkg")
	previous := execute(t, root, nil, "scripts/version.sh", "debian", harness.LastRelease+"-dirty")
	for _, v := range []struct{ git, debian, helm string }{
		{"v0.9", "0.9.0", "0.9.0"},
		{"v1.0.0-rc1", "1.0.0~rc1", "1.0.0-rc1"},
		{"v1.0.0-rc1-4-gabc", "1.0.0~rc1.4.gabc", "1.0.0-rc1+4.gabc"},
		{"v1.0.0-rc2", "1.0.0~rc2", "1.0.0-rc2"},
		{"v1.0.0-rc.3", "1.0.0~rc.3", "1.0.0-rc.3"},
		{"1.0.0", "1.0.0", "1.0.0"},
		{"v1.0.0-12-g0ab-dirty", "1.0.0.12.g0ab.dirty", "1.0.0+12.g0ab.dirty"},
		{"v1.0.1-beta-1", "1.0.1~beta.1", "1.0.1-beta.1"},
	} {
		debian, helm := execute(t, root, nil, "scripts/version.sh", "debian", v.git), execute(t, root, nil, "scripts/version.sh", "helm", v.git)
		if debian != v.debian || helm != v.helm {
			t.Errorf("%s is %s for Debian and %s for Helm, want %s and %s", v.git, debian, helm, v.debian, v.helm)
		}
		if noDpkg == nil {
			execute(t, root, nil, "dpkg", "--compare-versions", previous, "lt", debian)
		}
		previous = debian
	}
}

func TestABuildWithoutTagsNamesTheReleaseOfTheChangelog(t *testing.T) {
	t.Parallel()
	root, err := harness.Root()
	must(t, err)
	release := strings.TrimPrefix(execute(t, root, nil, "grep", "-m1", "^## [0-9]", "CHANGELOG.md"), "## ")
	execute(t, root, nil, "grep", "-F", "**"+release+"**", "README.md")

	clone := t.TempDir()
	for _, file := range []string{"scripts/describe.sh", "deploy/chart/Chart.yaml"} {
		must(t, os.MkdirAll(filepath.Join(clone, filepath.Dir(file)), 0o755))
		execute(t, root, nil, "cp", file, filepath.Join(clone, file))
	}
	git := func(args ...string) string {
		author := []string{"-c", "user.name=Ann", "-c", "user.email=ann@example.org"}
		return execute(t, clone, nil, "git", append(author, args...)...)
	}
	want := func(suffix string) {
		t.Helper()
		if got := execute(t, clone, nil, "sh", "scripts/describe.sh"); got != "v"+release+suffix {
			t.Errorf("the version is %s, want v%s%s", got, release, suffix)
		}
	}
	git("init")
	want("-unknown")
	git("add", ".")
	git("commit", "-m", "Release")
	want("")
	execute(t, clone, nil, "sh", "-c", "echo '# later' >>deploy/chart/Chart.yaml")
	want("-dirty")
	git("commit", "-am", "Change the chart, but not its version")
	want("-1-g" + git("rev-parse", "--short", "HEAD"))
}
