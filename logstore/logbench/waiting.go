package logbench

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
)

const (
	waitingMemory  = 300 << 20 // bytes above those of an empty store
	waitingSeconds = 5         // startup time limit
)

// measureWaiting fills a log in a child process, kills it, and measures recovery in a new one.
func measureWaiting(ctx context.Context, c *Config) ([]Row, error) {
	dir := filepath.Join(c.Dir, "log")
	full, err := c.child(ctx, "fill", dir, strconv.Itoa(c.Scale.Messages), strconv.FormatInt(c.Scale.SegmentBytes, 10))
	if err != nil {
		return nil, err
	}
	started, err := c.child(ctx, "start", dir)
	if err != nil {
		return nil, err
	}
	in := func(n int64) Measurement { return Measurement{float64(n), Bytes} }
	c.Logf("  resident memory: empty store %v, full store %v (peak %v), after restart %v (peak %v)", in(full.Empty), in(full.Resident), in(full.Peak),
		in(started.Resident), in(started.Peak))
	return []Row{
		limit("waiting-memory", Bytes, float64(full.Resident-full.Empty), waitingMemory, "limit"),
		limit("waiting-peak", Bytes, float64(full.Peak-full.Empty), waitingMemory, "limit"),
		limit("waiting-start", Seconds, started.Seconds, waitingSeconds, "limit"),
	}, nil
}

// child runs Hold in a subprocess, waits for its results, and kills it.
func (c *Config) child(ctx context.Context, args ...string) (childReport, error) {
	if len(c.Child) == 0 {
		return childReport{}, errors.New("cannot start the benchmark's child process: Config.Child is empty")
	}
	cmd := exec.CommandContext(ctx, c.Child[0], append(c.Child[1:len(c.Child):len(c.Child)], args...)...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	stdin, err := cmd.StdinPipe() // open as long as this process lives
	if err != nil {
		return childReport{}, err
	}
	defer stdin.Close()
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return childReport{}, err
	}
	if err := cmd.Start(); err != nil {
		return childReport{}, err
	}
	h, err := c.listen(json.NewDecoder(stdout))
	killed := cmd.Process.Kill()
	waited := cmd.Wait()
	if err != nil {
		return h, fmt.Errorf("%s: %w (%v, %v) %s", strings.Join(args, " "), err, killed, waited, stderr.String())
	}
	return h, nil
}

func (c *Config) listen(from *json.Decoder) (childReport, error) {
	for {
		var h childReport
		if err := from.Decode(&h); err != nil {
			return h, err
		}
		if h.Ready {
			return h, nil
		}
		c.Logf("  %s", h.Progress)
	}
}
