package e2e

import (
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// TestOperatorSeesAndChangesTheCluster goes through what `polylog cluster` does: status, the
// removal of a node that lives (refused) and of one that was stopped, and how one is added.
func TestOperatorSeesAndChangesTheCluster(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := harness.StartCluster(t, harness.ClusterOptions{})
	_, err := c.AwaitWhole(patience)
	must(t, err)
	first, last := c.Nodes[0], c.Nodes[2]
	says := func(want int, words []string, args ...string) {
		t.Helper()
		out, status := admin.RunCluster(t, args...)
		for _, w := range words {
			if !strings.Contains(out, w) {
				t.Errorf("polylog cluster %s does not say %q:\n%s", strings.Join(args, " "), w, out)
			}
		}
		if status != want {
			t.Errorf("polylog cluster %s ends with %d, expected %d:\n%s", strings.Join(args, " "), status, want, out)
		}
	}
	says(0, []string{"n1", "n2", "n3", "leads", "live", "3 copies", first.AMQP, last.Kafka}, "status", "--http", first.HTTP)
	says(0, []string{`"members"`, `"order"`}, "status", "--http", first.HTTP, "--json")
	for _, name := range []string{"live_nodes", "leader", "available", "last_entry", "lag_entries", "lag_proposals", "waiting_bytes", "needed_entry", "order_bytes", "resent_total", "refused_total"} {
		if _, err := admin.ReadMetric(first, "polylog_cluster_"+name); err != nil {
			t.Error(err)
		}
	}
	if n, err := admin.ReadMetric(last, "polylog_cluster_live_nodes"); err != nil || n != 3 {
		t.Errorf("%v live nodes, %v", n, err)
	}
	says(1, []string{"is live"}, "remove", "--http", first.HTTP, last.Name)
	says(1, []string{"secret"}, "remove", "--http", first.HTTP, "--secret", "wrong", last.Name)
	raw, err := http.NewRequestWithContext(t.Context(), http.MethodDelete, "http://"+first.HTTP+"/cluster/n9", nil)
	must(t, err)
	raw.Header.Set("Authorization", "Bearer "+harness.ClusterSecret)
	refusal, err := http.DefaultClient.Do(raw)
	must(t, err)
	if refusal.Body.Close(); refusal.StatusCode != http.StatusUnauthorized {
		t.Errorf("a request with the secret itself gets %s", refusal.Status)
	}
	says(1, []string{"no node 'n9'"}, "remove", "--http", first.HTTP, "n9")
	says(0, []string{"--node n4", "--cluster 127.0.0.1:7", first.Cluster}, "add", "--http", first.HTTP, "--wait", "0s", "n4", "127.0.0.1:7")
	must(t, last.Stop())
	await(t, "the first node to hear that the last one has left", func() error {
		s, err := first.Status()
		for _, m := range s.Members {
			if m.Name == last.Name && m.Live {
				err = errors.New("it is live there")
			}
		}
		return err
	})
	says(0, []string{"stopped"}, "status", "--http", first.HTTP)
	says(0, []string{"n3 is no longer a member"}, "remove", "--http", first.HTTP, last.Name)
	if out, _ := admin.RunCluster(t, "status", "--http", first.HTTP); strings.Contains(out, "n3 ") {
		t.Errorf("n3 is still there:\n%s", out)
	}
	alone := harness.Start(t, harness.Options{Alone: true})
	says(1, []string{"not in a cluster"}, "status", "--http", alone.HTTP)
	says(1, []string{"check that it is running"}, "status", "--http", "127.0.0.1:1")
}
