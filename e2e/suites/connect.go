package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// connectScenario copies the lines of a file with an exactly-once source connector, and kills the
// worker in the middle of it.
func connectScenario(ctx context.Context, address string, s *steps) (err error) {
	const ahead = 5000 // lines that are written and have not arrived
	rest, err := harness.FreeAddress()
	if err != nil {
		return err
	}
	file, err := os.CreateTemp("", "polylog-lines-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close(), os.Remove(file.Name())) }()
	sink, err := readNumbers(address, "lines")
	if err != nil {
		return err
	}
	defer sink.Close()
	const converter = ".converter=org.apache.kafka.connect.storage.StringConverter"
	s.program, err = launchWorker(address, rest, "key"+converter, "value"+converter)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.program.Close()) }()

	s.await("the worker accepts a source that requires exactly-once", func() error {
		return putJSON(ctx, "http://"+rest+"/connectors/lines/config", map[string]string{
			"connector.class": "org.apache.kafka.connect.file.FileStreamSourceConnector", "file": file.Name(), "topic": "lines",
			"exactly.once.support": "required", "batch.size": "20",
			"topic.creation.default.partitions": "1", "topic.creation.default.replication.factor": "1",
		})
	})
	// The file keeps growing: the connector holds the last lines back until it has read more.
	written := 0
	growUntil := func(count int) func() error {
		return func() error {
			var text []byte
			for end := sink.next + ahead; written < end; written++ {
				text = fmt.Appendln(text, written)
			}
			_, err := file.Write(text)
			return errors.Join(err, sink.reach(ctx, count)())
		}
	}
	s.await("the first lines arrive", growUntil(ahead/10))
	err = s.program.Crash()
	s.await("after a kill of the worker, every line arrives once", growUntil(written+ahead))
	s.await("they were written in transactions", wroteInTransactions(ctx, sink.Client, "connect-lines-0"))
	return err
}

// launchWorker starts a Connect worker that serves its REST API at rest.
func launchWorker(address, rest string, settings ...string) (*harness.Peer, error) {
	return harness.LaunchKafkaProgram("org.apache.kafka.connect.cli.ConnectDistributed", slices.Concat(workerSettings(""), settings, []string{
		"bootstrap.servers=" + address, "listeners=http://" + rest, "group.id=connect",
		"config.storage.topic=connect-configs", "offset.storage.topic=connect-offsets", "status.storage.topic=connect-status",
	})...)
}

func putJSON(ctx context.Context, url string, value any) error {
	body, err := json.Marshal(value)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close() // it was read
	body, err = io.ReadAll(res.Body)
	if res.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%s: %s", res.Status, body)
	}
	return err
}
