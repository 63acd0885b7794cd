package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/polylog-broker/polylog/e2e/harness"
)

var jmsKnown = map[string]string{
	"Artemis: a subscription in use is neither ended nor changed":            "it reports no error",
	"Artemis: a shared subscription cannot take the name of an unshared one": "it reports no error",
}

// jmsScenario runs the checks of jms/Subscriptions.java against the broker and against Artemis.
func jmsScenario(ctx context.Context, address string, s *steps) error {
	if s.skipsPeer("RabbitMQ has no subscriptions of JMS") {
		return nil
	}
	return s.runJava(ctx, func(temp string) ([]string, error) {
		classpath, err := compileJava(ctx, "jms", filepath.Join("jms", "Subscriptions.java"), temp)
		return []string{"-cp", classpath, "Subscriptions", address}, err
	})
}

// springScenario runs a Spring Boot application whose JMS listeners have their default settings.
func springScenario(ctx context.Context, address string, s *steps) error {
	if s.skipsPeer("RabbitMQ has no transactions in AMQP 1.0") {
		return nil
	}
	return s.runJava(ctx, func(temp string) ([]string, error) {
		classpath, err := compileJava(ctx, "springjms", filepath.Join("springjms", "Shop.java"), temp)
		return []string{"-cp", classpath, "shop.Shop", "--broker=" + address, "--logging.level.root=error"}, err
	})
}

// quarkusScenario builds and runs an application on Quarkus's AMQP connector.
func quarkusScenario(ctx context.Context, address string, s *steps) error {
	if s.skipsPeer("RabbitMQ takes every plain name for a queue") {
		return nil
	}
	root, err := harness.Root()
	if err != nil {
		return err
	}
	return s.runJava(ctx, func(temp string) ([]string, error) {
		if err := os.CopyFS(temp, os.DirFS(filepath.Join(root, "e2e", "suites", "quarkus"))); err != nil {
			return nil, err
		}
		if text, err := exec.CommandContext(ctx, "mvn", "--quiet", "--batch-mode", "--file", temp, "package").CombinedOutput(); err != nil {
			return nil, fmt.Errorf("building the application: %w: %.2000s", err, text)
		}
		host, port, err := net.SplitHostPort(address)
		return []string{"-Damqp-host=" + host, "-Damqp-port=" + port, "-jar", filepath.Join("target", "quarkus-app", "quarkus-run.jar")}, err
	})
}

// runJava runs a program that prints "ok NAME", or "FAIL NAME", a tab and a reason, for each of its
// tests. build makes the program in a temporary folder, and returns the arguments of java.
func (r *result) runJava(ctx context.Context, build func(temp string) ([]string, error)) (err error) {
	temp, err := os.MkdirTemp("", "polylog-jms-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(temp)) }()
	args, err := build(temp)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 3*patience)
	defer cancel()
	java := exec.CommandContext(ctx, "java", harness.JavaArgs(args...)...)
	java.Dir = temp // Artemis makes its folders there
	out, err := java.CombinedOutput()
	r.byName = map[string]*test{}
	for line := range strings.SplitSeq(string(out), "\n") {
		word, rest, _ := strings.Cut(line, " ")
		name, reason, _ := strings.Cut(rest, "\t")
		t := &test{name: name, state: passed}
		if word == "FAIL" {
			t.state, t.lines = failed, []string{reason}
		} else if word != "ok" {
			continue
		}
		r.tests, r.byName[name] = append(r.tests, t), t
	}
	if err != nil {
		r.broken = fmt.Sprintf("%v\n%s", err, out)
	}
	return nil
}
