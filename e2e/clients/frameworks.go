package main

import (
	"context"
	"strings"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// frameworks each need their own broker. The first captures every publish of the vhost, and the
// second checks that the broker reports no problem.
var frameworks = []program{
	{name: "frameworks: celery, spring, cap", argv: []string{python, "e2e/clients/python/frameworks.py"}},
	{name: "switching: spring cloud stream", argv: []string{"env", "FRAMEWORK=spring", python, "e2e/clients/python/switching.py"}},
}

func (s *suite) runFrameworks(ctx context.Context) error {
	for _, p := range frameworks {
		if !strings.Contains(p.name, s.options.only) {
			continue
		}
		b, err := harness.Launch(harness.Options{Alone: true, Args: []string{"--set", "group.initial_delay=0s"}})
		if err != nil {
			return err
		}
		s.runProgram(ctx, p, "AMQP_ADDRESS="+b.AMQP, "KAFKA_ADDRESS="+b.Kafka, "HTTP_ADDRESS="+b.HTTP, "POLYLOG_HTTP_SECRET=")
		s.endBroker(b)
	}
	return nil
}
