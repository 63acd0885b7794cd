package e2e

import (
	"io"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/gateway/cli"
)

// A node that serves a deleted vhost would confirm messages that the deletion then takes.
func TestAVhostIsDeletedOnlyWhenNoNodeHasItInItsSettings(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := harness.StartCluster(t, harness.ClusterOptions{Env: []string{`POLYLOG_VHOSTS=[/, "a,b"]`}})
	restartWithoutIt := func(nodes ...*harness.Broker) {
		for _, b := range nodes {
			b.Setenv("POLYLOG_VHOSTS", "[/]")
			must(t, b.Restart())
			must(t, admin.AwaitSettled(c))
		}
	}
	admin.LoginSays(t, c.Nodes[0], "topic create orders -vhost a,b", 0)

	restartWithoutIt(c.Nodes[0])
	admin.LoginSays(t, c.Nodes[0], "vhost delete a,b", 1, "is defined in the settings of n")

	restartWithoutIt(c.Nodes[1:]...)
	admin.LoginSays(t, c.Nodes[2], "vhost delete a,b", 0, "deleted vhost")
}

func TestCommandsTellOfAnUnservedVhost(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true, Env: []string{"POLYLOG_VHOSTS=[/, old]"}})
	admin.LoginSays(t, b, "topic create orders -vhost old", 0)
	admin.LoginSays(t, b, "user add watcher -tags monitoring", 0)
	b.Setenv("POLYLOG_VHOSTS", "[/]")
	must(t, b.Restart())

	const unserved = "the vhost 'old' has data, but is not served; `polylog vhost add` serves it again, and `polylog vhost delete` deletes it"
	expectList := func(flags, want string) {
		t.Helper()
		var stderr strings.Builder
		env := cli.Env{Stdin: strings.NewReader("sesame"), Stdout: io.Discard, Stderr: &stderr}
		if code := cli.Run(t.Context(), env, strings.Fields("vhost list -http "+b.HTTP+flags)); code != 0 || stderr.String() != want {
			t.Errorf("vhost list%s ends with %d and warns %q, want %q", flags, code, &stderr, want)
		}
	}
	expectList(" -json", "warning: "+unserved+"\n")
	for _, line := range []string{"vhost protect old", "policy list -vhost old", "topic list -vhost old", "permission set watcher a b c -vhost old"} {
		admin.LoginSays(t, b, line, 1, unserved)
	}

	// Only an administrator learns of it.
	const watcher = " -user watcher -password-file -"
	expectList(watcher, "")
	admin.LoginSays(t, b, "topic list -vhost old"+watcher, 1, "there is no vhost 'old'")

	admin.LoginSays(t, b, "vhost add old", 0)
	expectList("", "")
	admin.LoginSays(t, b, "topic list -vhost old", 0, "orders")
}
