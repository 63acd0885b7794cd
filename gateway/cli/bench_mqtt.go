package cli

import (
	"context"

	"github.com/polylog-broker/polylog/gateway/bench"
)

func benchMQTTCommand() Command {
	return Command{
		Name:    "mqtt",
		Summary: "drive a broker through MQTT",
		Usage: `polylog bench mqtt [flags]

Publishes messages to a broker, and prints how many a second reached all subscribers, how long they
took, and what processor time that cost. Each consumer subscribes to all topics of the run, so
-producers 1000 measures fan-in and -consumers 1000 fan-out. A message counts as confirmed with its
PUBACK or PUBCOMP, and at QoS 0 when it is written. The target at QoS 0 is 1.

MQTT cannot delete a topic: Polylog keeps the messages until retention removes them.
` + loadHelp,
		Run: runBenchMQTT,
	}
}

func runBenchMQTT(ctx context.Context, env Env, args []string) int {
	l := env.loadFlags("topics", 0, "spread the producers over `N` topics; 0: one for each", "URL", bench.MQTTTarget(1), 0)
	fs := l.fs
	var m bench.MQTT
	fs.StringVar(&m.URL, "url", "mqtt://127.0.0.1:1883", "drive the broker at `URL` (mqtt://user:password@host:port), or its nodes at several with commas between")
	fs.StringVar(&m.Topic, "topic", "polylog-bench", "publish to topics below `NAME`")
	fs.StringVar(&m.Version, "version", "5", "speak this `VERSION` of MQTT: 3.1, 3.1.1 or 5")
	fs.IntVar(&m.QoS, "qos", 1, "publish and subscribe with this `QOS`: 0, 1 or 2")
	fs.IntVar(&m.Backlog, "backlog", 5000, "producers wait while `N` messages, or 50,000 copies, are undelivered")
	trustFlag(fs, "mqtts://", &m.Trust)
	if code, ok := env.Parse(fs, args); !ok {
		return code
	}
	if !given(fs, "target") {
		*l.target = bench.MQTTTarget(m.QoS)
	}
	loads, err := l.broadcastLoads()
	if err == nil {
		err = m.Check()
	}
	if err != nil {
		return env.Misused("%v", err)
	}
	if *l.against == "" {
		return l.drive(ctx, loads, &m, nil)
	}
	other := m
	other.URL = *l.against
	if err := other.Check(); err != nil {
		return env.Misused("-against: %v", err)
	}
	return l.drive(ctx, loads, &m, &other)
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
