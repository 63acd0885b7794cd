package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

var jmsKnown = map[string]string{
	"Artemis: a subscription in use is neither ended nor changed":            "it reports no error",
	"Artemis: a shared subscription cannot take the name of an unshared one": "it reports no error",
}

// jmsScenario runs the checks of jms/Subscriptions.java against the broker and against Artemis.
func jmsScenario(ctx context.Context, address string, s *steps) (err error) {
	if s.skipsPeer("RabbitMQ has no subscriptions of JMS") {
		return nil
	}
	temp, err := os.MkdirTemp("", "polylog-jms-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(temp)) }()
	classpath, err := compileJava(ctx, "jms", filepath.Join("jms", "Subscriptions.java"), temp)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 3*patience)
	defer cancel()
	java := exec.CommandContext(ctx, "java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xmx256m", "-cp", classpath, "Subscriptions", address)
	java.Dir = temp // Artemis makes its folders there
	out, err := java.CombinedOutput()
	s.byName = map[string]*test{}
	for line := range strings.SplitSeq(string(out), "\n") {
		word, rest, _ := strings.Cut(line, " ")
		name, reason, _ := strings.Cut(rest, "\t")
		t := &test{name: name, state: passed}
		if word == "FAIL" {
			t.state, t.lines = failed, []string{reason}
		} else if word != "ok" {
			continue
		}
		s.tests, s.byName[name] = append(s.tests, t), t
	}
	if err != nil {
		s.broken = fmt.Sprintf("%v\n%s", err, out)
	}
	return nil
}
