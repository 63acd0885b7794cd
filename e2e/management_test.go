package e2e

import (
	"os"
	"path/filepath"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// Each step goes to another node than the one before.
func TestOperatorManagesAVhostThroughAnyNode(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	n := harness.StartCluster(t, harness.ClusterOptions{}).Nodes
	admin.LoginSays(t, n[0], "vhost add shop -default-queue-type quorum", 0)
	admin.LoginSays(t, n[1], "user add app -tags management", 0, "added user app", "clients must now log in")
	admin.LoginSays(t, n[2], "user add app", 1, "exists")
	admin.LoginSays(t, n[0], "permission set app ^app ^app|^amq.default$ ^app -vhost shop", 0)
	admin.LoginSays(t, n[1], "user list", 0, "app management log")
	admin.LoginSays(t, n[2], "permission list app", 0, "app shop ^app")

	conn, err := amqp.Dial("amqp://app:sesame@" + n[0].AMQP + "/shop")
	must(t, err)
	closed := conn.NotifyClose(make(chan *amqp.Error, 1))
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "app.jobs", nil)
	client.PublishConfirmed(t, conn, "app.jobs", "a", "b")
	client.Get(t, ch, "app.jobs")
	await(t, "the depths", func() error {
		return client.ExpectText(admin.CallAPI(t, n[1].HTTP, "GET queues/shop/app.jobs", ``), `"messages_ready":1`, `"messages_unacknowledged":1`, `"type":"quorum"`)
	})
	await(t, "all nodes", func() error {
		return client.ExpectText(admin.CallAPI(t, n[2].HTTP, "GET overview", ``)+admin.CallAPI(t, n[2].HTTP, "GET nodes/n1", ``), `"publish":2`, `"running":true`)
	})

	const app = " -user app -password-file - -vhost shop"
	admin.LoginSays(t, n[2], "topic create other -vhost shop", 0)
	admin.LoginSays(t, n[1], "queue peek app.jobs"+app, 0, "1 shown")
	admin.LoginSays(t, n[1], "topic create app.events"+app, 0)
	for _, line := range []string{
		"queue peek other", "queue drop other 0", "queue replay other 0", "queue redrive other", "queue pause other", "queue resume other",
		"move other -to-group app", "move app.jobs -to-group other", "topic create more", "topic set other retention.ms=1",
		"topic set app.events route.exchange=amq.topic", "topic bind app.events amq.topic", "topic unbind other amq.topic",
		"topic delete other", "topic tail other", "group reset other app.events -to 0",
	} {
		admin.LoginSays(t, n[1], line+app, 1, "refused for user 'app'")
	}

	file := filepath.Join(t.TempDir(), "definitions.json")
	admin.LoginSays(t, n[2], "export "+file, 0)
	admin.LoginSays(t, n[2], "vhost delete shop", 0)
	if e := client.Arrival(t, closed); e == nil || e.Code != amqp.ConnectionForced {
		t.Errorf("the connection ended with %v", e)
	}
	admin.LoginSays(t, n[0], "import "+file, 0, "imported")
	admin.LoginSays(t, n[1], "topic list"+app, 0, "app.events topic 1 retain 0 app.jobs queue 1 delete 0")
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the export is %v, %v", info, err)
	}
}
