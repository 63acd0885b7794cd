package system

import (
	"errors"
	"path/filepath"
	"strings"
)

// Streams runs two Kafka Streams applications with exactly-once processing. Their drivers write the
// input and verify the results.
var Streams = []Test{{Name: "smoke", play: (*run).playSmoke}, {Name: "relational", play: (*run).playRelational}}

const exactlyOnce = "exactly_once_v2"

// disturbStreams kills one instance and restarts the other. The driver's input lasts only about a
// minute, so a fault does not wait for the application to recover from the previous one.
func (r *run) disturbStreams(output string, first, second, verifier *driver) error {
	first.lasts, second.lasts = true, true // otherwise, one could hide the other's fatal error
	if err := r.growing(output)(); err != nil {
		return err
	}
	inTime := func() error {
		if verifier.printed("Result Verification", "Smoke test complete")() == nil {
			return errors.New("the results were complete before both instances had been disturbed")
		}
		return nil
	}
	return r.disturb(func() error { return nil }, first.crash, func() error { return inOrder(inTime, second.restart) })
}

func (r *run) playSmoke() error {
	const class = "streams.tests.StreamsSmokeTest"
	topics := "data echo max min min-suppressed min-raw dif sum sws-raw sws-suppressed cnt avg tagg fk"
	config, err := r.writeFile("streams.properties", "bootstrap.servers="+r.servers(), "processing.guarantee="+exactlyOnce,
		"session.timeout.ms=10000", "num.stream.threads=2", "commit.interval.ms=1000", "auto.offset.reset=earliest")
	if err := errors.Join(err, r.createTopics(5, strings.Fields(topics)...)); err != nil {
		return err
	}
	first, err1 := r.startDriver(systemJars, class, config, "process")
	second, err2 := r.startDriver(systemJars, class, config, "process")
	verifier, err3 := r.startDriver(systemJars, class, config, "run")
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	if err = r.disturbStreams("echo", first, second, verifier); err == nil && r.plant {
		err = r.plantRepeat("echo")
	}
	if err != nil {
		return err
	}
	if err := r.await("the end of the input", verifier.printed("Echo records processed")); err != nil {
		return err
	}
	if err := r.await("the verification", verifier.printed("SUCCESS", "FAILURE")); err != nil {
		return err
	}
	if problem := verifier.line("PROCESSED-") + verifier.line("FAILURE"); problem != "" {
		why := verifier.line("fail: ") + verifier.line(" is empty")
		return wrong("%s: %s, %s %.300s", problem, verifier.line("recordGenerated="), verifier.line("recordProcessed="), why)
	}
	return nil
}

func (r *run) playRelational() error {
	const class, output = "streams.tests.RelationalSmokeTest", "out-augmented-comment"
	if err := errors.Join(r.createTopics(3, "in-article", "out-augmented-article"), r.createTopics(5, "in-comment", output)); err != nil {
		return err
	}
	first, err1 := r.startDriver(systemJars, class, "application", r.servers(), "first", exactlyOnce, filepath.Join(r.temp, "first"))
	second, err2 := r.startDriver(systemJars, class, "application", r.servers(), "second", exactlyOnce, filepath.Join(r.temp, "second"))
	verifier, err3 := r.startDriver(systemJars, class, "driver", r.servers())
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	if err := r.disturbStreams(output, first, second, verifier); err != nil {
		return err
	}
	if r.plant {
		if err := r.plantLoss(output); err != nil {
			return err
		}
	}
	if err := r.await("the end of the input", verifier.printed("Smoke test starting verification")); err != nil {
		return err
	}
	// The driver retries for ten minutes before it calls a result wrong.
	err := r.await("the verification", verifier.printed("Smoke test complete: passed"))
	if err != nil && verifier.line("Verification has not passed yet") != "" {
		return wrong("the results do not match the input: %v", err)
	}
	return err
}
