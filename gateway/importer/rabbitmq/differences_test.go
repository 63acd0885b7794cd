package rabbitmq

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"
)

func TestOnlyAConsumerTimeoutThatWouldShrinkIsNamed(t *testing.T) {
	quorum := queueFacts{Type: "quorum"}
	for _, c := range []struct {
		consumer string
		queue    queueFacts
		want     bool
	}{
		{`{"consumer_timeout":86400000,"arguments":[]}`, quorum, true},
		{`{"consumer_timeout":"undefined"}`, quorum, true},
		{`{"consumer_timeout":1800000}`, quorum, false},
		{`{"consumer_timeout":86400000}`, queueFacts{Type: "classic"}, false},
		{`{"consumer_timeout":86400000}`, queueFacts{Type: "quorum", Policy: []byte(`{"consumer-timeout":86400000}`)}, false},
		{`{"consumer_timeout":86400000,"arguments":{"x-consumer-timeout":86400000}}`, quorum, false},
	} {
		var consumer sourceConsumer
		if err := json.Unmarshal([]byte(c.consumer), &consumer); err != nil {
			t.Fatal(err)
		}
		if _, got := consumer.raisedTimeout(c.queue); got != c.want {
			t.Errorf("%s on %+v: %t", c.consumer, c.queue, got)
		}
	}
}

func TestPrioritiesAreStrictFromRabbitMQ43(t *testing.T) {
	for version, want := range map[string]bool{"3.13.7": false, "4.2.5": false, "": false, "4.3.0": true, "4.10.1": true, "5.0.0": true} {
		if got := (&overview{Version: version}).hasStrictPriorities(); got != want {
			t.Errorf("%q: %t", version, got)
		}
	}
}

func TestAShovelWithoutADestinationBlocksTheVhostThatItReads(t *testing.T) {
	for value, want := range map[string]string{
		`"src-uri":"amqp://","dest-uri":"amqp://partner"`:                           "/",
		`"src-uri":"amqp:/shop","dest-uri":"amqp://partner"`:                        "shop",
		`"src-uri":["amqp://u:p@self/a%2Fb?heartbeat=5"],"dest-uri":"amqp:///shop"`: "a/b",
		`"src-uri":"amqp://partner/shop","dest-uri":"amqp://u@/shop"`:               "",
		`"src-uri":"amqp://","dest-uri":"amqp://partner","dest-exchange":""`:        "",
	} {
		found := lossyShovels(definitions{"parameters": []byte(`[{"component":"shovel","vhost":"admin","name":"s","value":{` + value + `}}]`)})
		if got := strings.Join(slices.Collect(maps.Keys(found)), ","); got != want {
			t.Errorf("%s blocks %q, not %q", value, got, want)
		}
	}
}
