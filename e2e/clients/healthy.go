package main

import (
	"context"
	"strings"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// healthy needs a broker of its own, because the other programs provoke faults.
var healthy = program{name: "healthy: celery, spring, sleeping devices", argv: []string{python, "e2e/clients/python/healthy.py"}}

func (s *suite) runHealthy(ctx context.Context) error {
	if !strings.Contains(healthy.name, s.options.only) {
		return nil
	}
	// Devices are to sleep for longer than their topic's retention.
	b, err := harness.Launch(harness.Options{Alone: true, Env: []string{"POLYLOG_RETENTION_INTERVAL=200ms"}})
	if err != nil {
		return err
	}
	defer s.endBroker(b)
	s.runProgram(ctx, healthy, "AMQP_ADDRESS="+b.AMQP, "KAFKA_ADDRESS="+b.Kafka, "MQTT_ADDRESS="+b.MQTT, "HTTP_ADDRESS="+b.HTTP)
	return nil
}
