package imports_test

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/sim"
)

func (j joinedSides) wantRetention(wants map[string]string) {
	j.t.Helper()
	for name, want := range wants {
		var shown struct{ Settings map[string]string }
		must(j.t, j.here.get("polylog/topics/shop/"+name, &shown))
		if got := shown.Settings["retention.ms"] + " " + shown.Settings["retention.bytes"]; got != want {
			j.t.Errorf("%s has the retention %q, not %q", name, got, want)
		}
	}
}

func TestTheDefaultRetentionSparesAStreamThatIsImportedIntoATopic(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	stream, monthly := amqp.Table{"x-queue-type": "stream"}, amqp.Table{"x-queue-type": "stream", "x-max-age": "30D"}
	j := newJoinedSides(t, map[string]amqp.Table{"plain": stream, "hourly": stream, "own": monthly, "declared": monthly})
	j.there.put("policies/shop/hour", `{"pattern":"^hourly$","apply-to":"streams","definition":{"max-age":"1h"}}`)
	j.here.put("vhosts/shop", "{}")
	for _, topic := range []string{"plain", "hourly", "own?setting=retention.ms=3000000000"} {
		j.here.put("polylog/topics/shop/"+topic, "")
	}
	j.join("")()
	j.finish()
	j.wantRetention(map[string]string{"plain": "-1 -1", "hourly": "-1 -1", "own": "3000000000 -1", "declared": "2592000000 -1"})
}

func TestAStreamIsNotFinishedWhileItsCopyKeepsLessThanTheSource(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	hourly := amqp.Table{"x-queue-type": "stream", "x-max-age": "1h"}
	j := newJoinedSides(t, map[string]amqp.Table{
		"redeclared": hourly, "same": hourly, "lowered": {"x-queue-type": "stream", "x-max-age": "30D"},
		"sized": {"x-queue-type": "stream", "x-max-length-bytes": 1 << 30}, "freed": {"x-queue-type": "stream"},
		"endless": {"x-queue-type": "stream", "x-max-age": "2000Y"},
	})
	j.there.put("policies/shop/lowered", `{"pattern":"^lowered$","apply-to":"streams","definition":{"max-age":"1h"}}`)
	j.there.put("policies/shop/freed", `{"pattern":"^freed$","apply-to":"streams","definition":{"max-age":"1m"}}`)
	j.importSays("", 0)
	for name, limit := range map[string]string{"redeclared": `"x-max-age":"30D"`, "sized": `"x-max-length-bytes":2000000000`} {
		j.there.remove("queues/shop/" + name)
		j.there.put("queues/shop/"+name, `{"durable":true,"arguments":{"x-queue-type":"stream",`+limit+`}}`)
	}
	j.there.remove("policies/shop/freed")
	j.here.put("policies/shop/endless", `{"pattern":"^endless$","definition":{"max-age":"1000Y","max-length-bytes":4611686018427387904}}`)
	j.importSays("-finish", 1,
		"'redeclared' in vhost 'shop': its retention.ms is 3600000 here and 2592000000 at the source",
		"'sized' in vhost 'shop': its retention.bytes is 1073741824 here and 2000000000 at the source",
		"'freed' in vhost 'shop': its retention.ms is 60000 here and -1 at the source")
	for name, want := range map[string]bool{"redeclared": true, "sized": true, "freed": true, "same": false, "lowered": false, "endless": false} {
		var shown struct{ Importing bool }
		if must(t, j.here.get("polylog/topics/shop/"+name, &shown)); shown.Importing != want {
			t.Errorf("%s is being imported: %t", name, shown.Importing)
		}
	}

	j.inShop("topic set redeclared retention.ms=2592000000", 0)
	j.inShop("topic set sized retention.bytes=-1", 0)
	j.inShop("topic set same retention.ms=60000", 0) // a finished stream belongs to Polylog's users
	j.here.remove("policies/shop/freed")
	j.importSays("-finish", 0)
	j.wantRetention(map[string]string{"redeclared": "2592000000 -1", "sized": "-1 -1", "freed": "-1 -1", "same": "60000 -1"})
}
