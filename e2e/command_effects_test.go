package e2e

import (
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestACommandNeedsForceOnlyForHarmThatItDoesNotName(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := harness.Start(t, harness.Options{})
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	for _, name := range []string{"jobs-a", "jobs-b"} {
		client.Declare(t, ch, name, nil)
		for range 5 {
			client.PublishConfirmed(t, conn, name, "job")
		}
	}
	says := func(line string, status int, words ...string) {
		t.Helper()
		admin.LoginSays(t, b, line, status, words...)
	}
	says("policy set shield ^jobs-a$ message-ttl=86400000 -priority 5", 0, "set the policy shield")
	says("policy set small ^jobs- max-length=1 -dry-run", 0, `effect: the queue "jobs-b" drops 4 ready messages`, "nothing has changed")
	says("policy set small ^jobs- max-length=2", 0, `"jobs-b" drops 3`, "set the policy small")
	says("policy clear shield", 1, `nothing was changed, because the queue "jobs-a" drops 3`, "-force")
	says("topic delete jobs-a -dry-run", 0, "loses 5 stored records", "would delete queue jobs-a")
	says("policy clear shield -force", 0, `"jobs-a" drops 3`, "cleared the policy shield")
	says("topic show jobs-a", 0, "2 ready")
	says("user tags guest adminstrator -force", 1, "no administrator could log in")
	says("user delete guest", 1, "no administrator could log in")
}
