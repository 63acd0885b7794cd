package system

import (
	"fmt"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// Trogdor runs the round trip workload, which must receive every record that it sends. Its agent
// listens on all interfaces and runs any command that it is given, so the test needs its own
// network namespace.
var Trogdor = []Test{{Name: "round trip", play: (*run).playRoundTrip}}

// roundTripTime is below patience, because a task that misses records reports only when it is over.
const roundTripTime = patience - 30*time.Second

func (r *run) playRoundTrip() error {
	const topic, records = "round-trip", 30000
	port, err := harness.FreePort()
	if err != nil {
		return err
	}
	config, err := r.writeFile("trogdor.conf", fmt.Sprintf(`{"platform": "org.apache.kafka.trogdor.basic.BasicPlatform",
		"nodes": {"client": {"hostname": "localhost", "trogdor.agent.port": %d}}}`, port))
	if err != nil {
		return err
	}
	consumer := "{}"
	if r.plant { // the consumer must lag, or it reads the records before they are deleted
		consumer = `{"fetch.min.bytes": "50000000", "fetch.max.wait.ms": "10000"}`
	}
	task := fmt.Sprintf(`{"class": "org.apache.kafka.trogdor.workload.RoundTripWorkloadSpec", "durationMs": %d,
		"clientNode": "client", "bootstrapServers": %q, "targetMessagesPerSec": 500, "maxMessages": %d, "consumerConf": %s,
		"producerConf": {"max.block.ms": "60000"}, "activeTopics": {%q: {"numPartitions": 3, "replicationFactor": %d}}}`,
		roundTripTime.Milliseconds(), r.servers(), records, consumer, topic, len(r.broker.addresses()))
	agent, err := r.startDriver(systemJars, "trogdor.agent.Agent", "--agent.config", config, "--node-name", "client", "--exec", task)
	if err != nil {
		return err
	}
	if err = r.growing(topic)(); err == nil && r.plant {
		err = r.plantLoss(topic)
	}
	if err != nil {
		return err
	}
	if err := r.disturb(func() error { return nil }); err != nil {
		return err
	}
	// The task also succeeds when its time is over, so only the count is evidence.
	if err := r.await("the end of the task", agent.printed("totalReceived")); err != nil {
		return err
	}
	if got := strings.TrimSpace(agent.line("totalReceived")); !strings.HasSuffix(got, fmt.Sprint(" ", records)) {
		return wrong("%s of %d", got, records)
	}
	return nil
}
