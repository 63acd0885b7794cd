package e2e

import (
	"fmt"
	"testing"

	"github.com/eclipse/paho.golang/paho"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

func TestMQTTRuleGathersDevicesInOneKafkaTopic(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Args: []string{"--set", `mqtt.rules=[{filter: "+/telemetry", topic: telemetry, key: 1}]`}})
	client.CreateTopic(t, b, "telemetry", 3)
	c := client.DialPaho(t, b, "pump7/#")
	for _, device := range []string{"pump6", "pump7"} {
		c.Send(&paho.Publish{Topic: device + "/telemetry", Payload: []byte("21.5"), QoS: 1})
	}
	c.Expect("pump7/telemetry|21.5|1||||[]|false")
	must(t, b.Settle())
	topics := map[string]string{}
	for _, r := range client.FetchAll(t, b, "telemetry") {
		for _, h := range r.Headers {
			if h.Key == "mqtt-topic" {
				topics[string(r.Key)] = string(h.Value)
			}
		}
	}
	client.ExpectFields(t, "map[pump6:pump6/telemetry pump7:pump7/telemetry]", topics)
}

// This test follows "A Kafka topic for a filter" in docs/develop/mqtt.md.
func TestMQTTFilterGetsAKafkaTopicOfItsOwn(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	client.CreateTopic(t, b, "sensors", 4)
	client.CreateTopic(t, b, "temperatures", 3)
	must(t, client.OpenChannel(t, client.DialAMQP(t, b)).QueueBind("temperatures", "*.*.temp", "amq.topic", false, nil))
	must(t, b.Restart())

	c := client.DialPaho(t, b, "#")
	for round := range 3 {
		for _, name := range []string{"sensors/1/temp", "sensors/2/temp", "sensors/1/door", "plant/7/temp", "plant/7/oil"} {
			c.Send(&paho.Publish{Topic: name, Payload: fmt.Append(nil, round), QoS: 1})
			c.Expect(fmt.Sprintf("%s|%d|1||||[]|false", name, round)) // and never the copy
		}
	}
	must(t, b.Settle())
	for name, want := range map[string]string{
		"sensors":      "map[sensors/1/door:012 sensors/1/temp:012 sensors/2/temp:012]",
		"temperatures": "map[plant.7.temp:012 sensors.1.temp:012 sensors.2.temp:012]",
	} {
		values, partitionOf, used := map[string]string{}, map[string]int32{}, map[int32]bool{}
		for _, r := range client.FetchAll(t, b, name) {
			key := string(r.Key)
			if p, seen := partitionOf[key]; seen && p != r.Partition {
				t.Errorf("%s has %s in the partitions %d and %d", name, key, p, r.Partition)
			}
			values[key] += string(r.Value)
			partitionOf[key], used[r.Partition] = r.Partition, true
		}
		client.ExpectFields(t, want, values)
		if len(used) < 2 {
			t.Errorf("%s uses one partition: %v", name, partitionOf)
		}
	}
}
