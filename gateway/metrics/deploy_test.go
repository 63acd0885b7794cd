package metrics

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/polylog-broker/polylog/gateway/problem"
	"github.com/polylog-broker/polylog/gateway/tiering/standby"
)

var (
	metricName = regexp.MustCompile(`\b(?:polylog|rabbitmq)_\w+`)
	labelList  = regexp.MustCompile(`\b(?:by|without) \(([^)]*)\)|\{\{(\w+)\}\}|\$labels\.(\w+)`)
	labelName  = regexp.MustCompile(`\w+`)
)

// checkNames fails unless the broker serves every metric in the texts of one query, and every label
// in them belongs to one of these metrics.
func checkNames(t *testing.T, texts ...string) {
	t.Helper()
	served, labels := slices.Concat(Table(), ObjectTable()), []string{"instance", "namespace", "service"} // Prometheus adds these
	served = append(served, Description{Name: standby.AgeMetric})
	for _, h := range histograms {
		served = append(served, Description{Name: h.Name + "_bucket", Labels: append([]string{"le"}, h.Labels...)})
	}
	for _, text := range texts {
		for _, name := range metricName.FindAllString(text, -1) {
			if !slices.ContainsFunc(served, func(d Description) bool { return d.Name == name }) {
				t.Errorf("there is no metric %s: %s", name, text)
			}
			for _, d := range served {
				if d.Name == name {
					labels = append(labels, d.Labels...)
				}
			}
		}
		for _, found := range labelList.FindAllStringSubmatch(text, -1) {
			for _, label := range labelName.FindAllString(found[1]+found[2]+found[3], -1) {
				if !slices.Contains(labels, label) {
					t.Errorf("no metric of %q has the label %s", texts[0], label)
				}
			}
		}
	}
	if !metricName.MatchString(texts[0]) {
		t.Errorf("%q asks for no metric of the broker", texts[0])
	}
}

func TestBoardAndAlertsUseServedMetrics(t *testing.T) {
	t.Parallel()
	var files struct {
		Panels []struct {
			Targets []struct {
				Expr   string
				Legend string `yaml:"legendFormat"`
			}
		}
		Groups []struct {
			Rules []struct {
				Expr        string
				Annotations struct{ Summary, Description string }
			}
		}
	}
	for _, name := range []string{"grafana-dashboard.json", "prometheus-alerts.yaml"} {
		text, err := os.ReadFile("../../deploy/" + name)
		if err == nil {
			err = yaml.Unmarshal(text, &files) // JSON is YAML
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if len(files.Panels) == 0 || len(files.Groups) == 0 {
		t.Fatalf("there are %d panels and %d groups of alerts", len(files.Panels), len(files.Groups))
	}
	for _, p := range files.Panels {
		for _, target := range p.Targets {
			checkNames(t, target.Expr, target.Legend)
		}
	}
	for _, g := range files.Groups {
		for _, r := range g.Rules {
			checkNames(t, r.Expr, r.Annotations.Summary, r.Annotations.Description)
		}
	}
}

func TestEveryKindOfProblemHasOneAlert(t *testing.T) {
	t.Parallel()
	text := readShipped(t, "deploy/prometheus-alerts.yaml")
	var withOwn []string
	for _, k := range problem.All() {
		if k.Alert == "" {
			continue
		}
		if withOwn = append(withOwn, k.Name); !strings.Contains(text, "alert: "+k.Alert+"\n") {
			t.Errorf("the kind %s names the alert %s, which does not exist", k.Name, k.Alert)
		}
	}
	if want := `expr: polylog_problems_by_kind{kind!~"` + strings.Join(withOwn, "|") + `"} > 0`; !strings.Contains(text, want) {
		t.Errorf("%s must have %s", problem.GeneralAlert, want)
	}
}

// readShipped returns a file below the root of the repository.
func readShipped(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../..", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestEachAlertLeadsToItsSectionOfTheManual(t *testing.T) {
	t.Parallel()
	var file struct {
		Groups []struct {
			Rules []struct {
				Alert       string
				Annotations map[string]string
			}
		}
	}
	if err := yaml.Unmarshal([]byte(readShipped(t, "deploy/prometheus-alerts.yaml")), &file); err != nil {
		t.Fatal(err)
	}
	sections := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)^### (Polylog\w+)\n\n[^#]`).FindAllStringSubmatch(readShipped(t, "docs/troubleshooting.md"), -1) {
		sections[m[1]] = true
	}
	for _, g := range file.Groups {
		for _, r := range g.Rules {
			want := "file:///usr/share/doc/polylog/docs/troubleshooting.md#" + strings.ToLower(r.Alert)
			if r.Annotations["runbook_url"] != want {
				t.Errorf("%s needs the annotation runbook_url: %s", r.Alert, want)
			}
			if !sections[r.Alert] {
				t.Errorf("docs/troubleshooting.md has no section for %s", r.Alert)
			}
			delete(sections, r.Alert)
		}
	}
	for name := range sections {
		t.Errorf("docs/troubleshooting.md has a section for %s, which is no alert", name)
	}
}

func TestWhatTheManualSaysToAlertOnHasAnAlert(t *testing.T) {
	t.Parallel()
	alerts, advice := readShipped(t, "deploy/prometheus-alerts.yaml"), regexp.MustCompile(`(?i)\balert\s+on\s[^.]*`)
	pages, err := filepath.Glob("../../docs/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatalf("the pages are %q, %v", pages, err)
	}
	inFolders, _ := filepath.Glob("../../docs/*/*.md") // the pattern is valid
	for _, page := range append(pages, inFolders...) {
		sentences := advice.FindAllString(readShipped(t, strings.TrimPrefix(page, "../../")), -1)
		for _, name := range metricName.FindAllString(strings.Join(sentences, " "), -1) {
			if !strings.Contains(alerts, name) {
				t.Errorf("%s says to alert on %s, and no alert does", page, name)
			}
		}
	}
}
