package cli

import (
	"context"

	"github.com/polylog-broker/polylog/gateway/cli/bench"
)

func benchMQTTCommand() Command {
	return Command{
		Name:    "mqtt",
		Summary: "benchmark a broker over MQTT",
		Usage: `polylog bench mqtt [flags]

Publishes messages, and reports end-to-end throughput, latency and CPU time. Each consumer subscribes
to all topics of the run, so -producers 1000 measures fan-in and -consumers 1000 measures fan-out.
A message counts as confirmed on PUBACK or PUBCOMP, or at QoS 0 once it is sent. The target ratio
at QoS 0 is 1.

MQTT cannot delete a topic, so Polylog keeps the messages until retention deletes them.
` + loadHelp,
		Run: runBenchMQTT,
	}
}

func runBenchMQTT(ctx context.Context, env Env, args []string) int {
	l := env.loadFlags("topics", 0, "use `N` topics; 0: one per producer", "URL", bench.MQTTTarget(1), 0)
	fs := l.fs
	var m bench.MQTT
	fs.StringVar(&m.URL, "url", "mqtt://127.0.0.1:1883", "the broker's `URL` (mqtt://user:password@host:port), or comma-separated URLs of its nodes")
	fs.StringVar(&m.Topic, "topic", "polylog-bench", "publish to topics below `NAME`")
	fs.StringVar(&m.Version, "version", "5", "the MQTT `VERSION`: 3.1, 3.1.1 or 5")
	fs.IntVar(&m.QoS, "qos", 1, "publish and subscribe with this `QOS`: 0, 1 or 2")
	fs.IntVar(&m.Backlog, "backlog", 5000, "pause producers while `N` messages or 50,000 copies are in flight")
	trustFlag(fs, "mqtts://", &m.Trust)
	if code, ok := env.Parse(fs, args); !ok {
		return code
	}
	if !given(fs, "target") {
		*l.target = bench.MQTTTarget(m.QoS)
	}
	loads, err := l.broadcastLoads()
	if err != nil {
		return env.Misused("%v", err)
	}
	other := m
	other.URL = *l.against
	return l.checkAndDrive(ctx, loads, &m, &other)
}

// broadcastLoads returns the loads, with every message going to every consumer.
func (l *loadFlags) broadcastLoads() ([]bench.Load, error) {
	loads, err := l.loads()
	for i := 0; i < len(loads) && err == nil; i++ {
		loads[i].Broadcast = true
		err = loads[i].Check()
	}
	return loads, err
}
