package gateway

import (
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

func TestMountsOfTheOldBrokerAreFoundUnlessTheyAreUsed(t *testing.T) {
	t.Parallel()
	root := fstest.MapFS{"etc/rabbitmq/rabbitmq.conf": {}, "etc/rabbitmq/definitions.json": {}, "var/lib/kafka/data/x": {}}
	volumes := slices.Concat(oldData, []string{"", "/var/lib/kafka/data"})
	for _, row := range []struct {
		patterns   []string
		used, want string
	}{
		{oldSettings, "", "/etc/rabbitmq/rabbitmq.conf /etc/rabbitmq/definitions.json"},
		{oldSettings, "/etc/rabbitmq/definitions.json", "/etc/rabbitmq/rabbitmq.conf"},
		{volumes, "/data", "/var/lib/kafka"},
		{volumes, "/var/lib/kafka2", "/var/lib/kafka"},
		{volumes, "/var/lib/kafka/data/polylog/", ""},
	} {
		if got := strings.Join(unusedPaths(root, row.patterns, row.used), " "); got != row.want {
			t.Errorf("with %q in use, %q is unused; want %q", row.used, got, row.want)
		}
	}
}

func TestANodeAnswersToTheNamesThatMonitoringScriptsGiveIt(t *testing.T) {
	t.Parallel()
	b := launch(t, Options{Config: configure(t, settings{"node": "n"})})
	for name, isFound := range map[string]bool{"rabbit@n": true, "rabbit@127": true, "rabbit@other": false, "127": false} {
		_, text := b.send("guest", "GET /api/nodes/"+name, "")
		if strings.Contains(string(text), `"name":"n"`) != isFound || strings.Contains(string(text), `"proc_used":0`) {
			t.Errorf("%s gives %s", name, text)
		}
	}
}
