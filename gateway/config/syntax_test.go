package config

import (
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
)

func TestKeywordsAreReadInAnyCase(t *testing.T) {
	t.Parallel()
	file := writeFile(t, "node: Left\nhttp: {pprof: TRUE}\nlog: {level: WARN}\n"+
		"users: [{name: guest, password: TRUE, loopback_only: False}]\n")
	c := load(t, file, []string{"POLYLOG_SYNC_POLICY=Interval"}, Override{"log.format", "JSON", "--set"})
	if !c.HTTP.Pprof || c.Users[0].LoopbackOnly || c.Log.Level != "warn" || c.Log.Format != "json" || c.Sync.Policy != logstore.SyncInterval {
		t.Errorf("read %+v, %+v, %+v, %+v", c.HTTP, c.Users, c.Log, c.Sync)
	}
	if c.Node != "Left" || c.Users[0].Password != "TRUE" {
		t.Errorf("free text has lost its case: %q, %q", c.Node, c.Users[0].Password)
	}
}

func TestSeedsMayBeAYAMLList(t *testing.T) {
	t.Parallel()
	for _, seeds := range []string{"a:1, b:2", "[a:1, b:2]", "\n  - a:1\n  - b:2"} {
		c := load(t, writeFile(t, "cluster:\n  seeds: "+seeds+"\n"), nil)
		if !slices.Equal(c.Cluster.Seeds, []string{"a:1", "b:2"}) {
			t.Errorf("%q is read as %q", seeds, c.Cluster.Seeds)
		}
	}
}

func TestInvisibleMistakesAreNamed(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"log:\n\tlevel: warn\n":            ":2: not valid YAML: the line is indented with a tab",
		"log:\r\n  level: warn\r\n\ta: b":  ":3: not valid YAML: the line is indented with a tab",
		"data:\u00a0a\n\nnode: b\n":        ":1: not valid YAML: the line has a no-break space",
		"node: b\ndata:\u00a0a\n":          ":2: not valid YAML: the line has a no-break space",
		"log:\n  level:\u00a0warn\n":       `:2: log must be keys with values, like "level: ..."; a plain space must follow`,
		"```yaml\ndata: a\n```\n":          ":1: not valid YAML: ``` is Markdown",
		"node: a\n\ndata: caf\xe9s\n":      ":3: not valid YAML: the line is not UTF-8",
		"#\u00a0\nnode: a\u00a0b\ndata: [": "not valid YAML: did not find expected node content",
		"cluster: {seeds: [[a]]}":          ":1: not a name",
	} {
		if _, err := Load(writeFile(t, text), nil, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: the error is %v, want %q in it", text, err, want)
		}
	}
}
