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

func TestInvisibleMistakesAreRefused(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"log:\n\tlevel: warn\n":       ":2: not valid YAML",
		"log:\n  level:\u00a0warn\n":  `:2: log must be keys with values, like "level: ..."; a plain space must follow`,
		"node: a\n\ndata: caf\xe9s\n": "not valid YAML",
		"cluster: {seeds: [[a]]}":     ":1: not a name",
	} {
		if _, err := Load(writeFile(t, text), nil, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: the error is %v, want %q in it", text, err, want)
		}
	}
}

func TestASavedConfigurationWithDowngradableLoads(t *testing.T) {
	t.Parallel()
	if c := load(t, writeFile(t, "storage:\n  downgradable: false\n  pinned_revision: 0\n"), nil); len(c.Warnings) != 1 {
		t.Errorf("the warnings are %q", c.Warnings)
	}
	if _, err := Load(writeFile(t, "storage: {pinned_revision: 9}"), nil, nil); err == nil {
		t.Error("a pin is accepted that cannot be honoured")
	}
}
