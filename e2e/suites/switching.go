package main

import (
	"context"
	"os"
	"os/exec"
	"strings"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// switchingScenario migrates a framework's application from AMQP to Kafka and back. It uses the
// driver with which `make conformance` migrates Spring Cloud Stream.
func switchingScenario(framework string) scenario {
	return func(ctx context.Context, _ string, s *steps) error {
		if s.skipsPeer("Kafka has no exchanges to pair") {
			return nil
		}
		root, err := harness.Root()
		if err != nil {
			return err
		}
		binary, err := harness.Binary()
		if err != nil {
			return err
		}
		driver := exec.CommandContext(ctx, "python3", "-B", "e2e/clients/python/switching.py")
		driver.Dir, driver.Stderr = root, os.Stderr
		driver.Env = append(os.Environ(), "FRAMEWORK="+framework, "POLYLOG="+binary,
			"AMQP_ADDRESS="+s.broker.AMQP, "KAFKA_ADDRESS="+s.broker.Kafka, "HTTP_ADDRESS="+s.broker.HTTP)
		output, err := driver.Output()
		for line := range strings.Lines(string(output)) {
			verdict, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
			name, why, _ := strings.Cut(rest, ": ")
			t := &test{name: name, state: passed}
			if verdict != "ok" {
				t.state, t.lines, err = failed, []string{why}, nil // this explains the exit status
			}
			s.tests = append(s.tests, t)
		}
		return err
	}
}
