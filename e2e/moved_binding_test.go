package e2e

import (
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
)

func TestBindingOfAMovedQueueWarnsOfTheWayBack(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true, Env: []string{httpSecretEnv}})
	ch := openChannel(t, dialAMQP(t, b))
	must(t, ch.ExchangeDeclare("shop", "topic", false, false, false, false, nil))
	declare(t, ch, "mails", nil)
	commandSays(t, b, "move mails -to-group senders", 0)
	commandSays(t, b, "topic bind mails shop urgent", 0, "a restart removes this binding once the queue has moved back")
}
