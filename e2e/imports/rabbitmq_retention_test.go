package imports_test

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestTheDefaultRetentionSparesAStreamThatIsImportedIntoATopic(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	stream, monthly := amqp.Table{"x-queue-type": "stream"}, amqp.Table{"x-queue-type": "stream", "x-max-age": "30D"}
	j := newJoinedSides(t, map[string]amqp.Table{"plain": stream, "hourly": stream, "own": stream, "declared": monthly})
	j.there.put("policies/shop/hour", `{"pattern":"^hourly$","apply-to":"streams","definition":{"max-age":"1h"}}`)
	j.here.put("vhosts/shop", "{}")
	for _, topic := range []string{"plain", "hourly", "own?setting=retention.ms=86400000"} {
		j.here.put("polylog/topics/shop/"+topic, "")
	}
	j.join("")()
	j.finish()
	for name, want := range map[string]string{"plain": "-1 -1", "hourly": "-1 -1", "own": "86400000 -1", "declared": "2592000000 -1"} {
		var shown struct{ Settings map[string]string }
		must(t, j.here.get("polylog/topics/shop/"+name, &shown))
		if got := shown.Settings["retention.ms"] + " " + shown.Settings["retention.bytes"]; got != want {
			t.Errorf("%s has the retention %q, not %q", name, got, want)
		}
	}
}
