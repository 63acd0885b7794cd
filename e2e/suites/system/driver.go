package system

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// The folders in bin/peers that hold the drivers.
const (
	toolJars   = "kafka"
	systemJars = "system"
)

// event is a line of JSON that one of the Verifiable drivers prints.
type event struct {
	Timestamp int64
	Name      string
	Success   bool
	Error     string
	Value     string
	position
	Offsets    []position // of offsets_committed
	Partitions []struct { // of offsets_acknowledged, partitions_assigned and partitions_revoked
		Partition int32
		Offsets   []int64
	}
}

type position struct {
	Partition int32
	Offset    int64
}

// driver is one of Kafka's programs. It keeps its output across restarts.
type driver struct {
	name    string
	argv    []string
	repeats bool // it is started again whenever it has finished
	lasts   bool // it must not finish

	process harness.Background
	running bool

	mu      sync.Mutex
	partial []byte
	lines   []string
	events  []event
}

func (r *run) startDriver(jars, class string, args ...string) (*driver, error) {
	root, err := harness.Root()
	if err != nil {
		return nil, err
	}
	d := &driver{name: class[strings.LastIndexByte(class, '.')+1:], argv: append(harness.JavaArgs(
		"-Djava.io.tmpdir="+r.temp,
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-Dorg.slf4j.simpleLogger.log.org.apache.kafka.streams.tests=info",
		"-cp", filepath.Join(root, "bin", "peers", jars, "*"), "org.apache.kafka."+class,
	), args...)}
	r.drivers = append(r.drivers, d)
	return d, d.start()
}

// writeFile returns the path of a new file with these lines.
func (r *run) writeFile(name string, lines ...string) (string, error) {
	path := filepath.Join(r.temp, name)
	return path, os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600)
}

func (d *driver) start() (err error) {
	d.partial = nil // a kill may have cut the last line
	d.process, err = harness.StartProgram(exec.Command("java", d.argv...), d)
	d.running = err == nil
	return err
}

func (d *driver) kill() error {
	if !d.running {
		return nil
	}
	d.running = false
	return d.process.End(syscall.SIGKILL)
}

func (d *driver) stop() error {
	if !d.running {
		return nil
	}
	stuck := time.AfterFunc(patience, func() { d.process.Signal(syscall.SIGKILL) }) // it fails only if the process is gone
	d.running = false
	err := d.process.End(syscall.SIGTERM)
	if !stuck.Stop() {
		return fmt.Errorf("%s did not stop within %v", d.name, patience)
	}
	return err
}

func (d *driver) crash() error   { return inOrder(d.kill, d.start) }
func (d *driver) restart() error { return inOrder(d.stop, d.start) }

// supervise returns an error if the driver has failed.
func (d *driver) supervise() error {
	if !d.running || !d.process.Ended() {
		return nil
	}
	d.running = false
	if status := d.process.Wait(); status != 0 || d.lasts {
		return fmt.Errorf("%s exited with status %d", d.name, status)
	} else if d.repeats {
		return d.start()
	}
	return nil
}

func (d *driver) Write(p []byte) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.partial = append(d.partial, p...)
	for {
		line, rest, found := bytes.Cut(d.partial, []byte("\n"))
		if !found {
			return len(p), nil
		}
		var e event
		if json.Unmarshal(line, &e) == nil && e.Name != "" {
			d.events = append(d.events, e)
		} else {
			d.lines = append(d.lines, string(line))
		}
		d.partial = rest
	}
}

// line returns the last line that contains the text, or "".
func (d *driver) line(text string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, l := range slices.Backward(d.lines) {
		if strings.Contains(l, text) {
			return l
		}
	}
	return ""
}

// printed returns a condition that holds once a line contains one of the texts.
func (d *driver) printed(texts ...string) func() error {
	return func() error {
		if slices.ContainsFunc(texts, func(text string) bool { return d.line(text) != "" }) {
			return nil
		}
		return fmt.Errorf("%s has not printed %q", d.name, texts)
	}
}

// eventsNamed returns the events with one of these names, in their order.
func (d *driver) eventsNamed(names ...string) (found []event) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, e := range d.events {
		if slices.Contains(names, e.Name) {
			found = append(found, e)
		}
	}
	return found
}

func (d *driver) tail() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.name + ":\n" + strings.Join(d.lines[max(0, len(d.lines)-25):], "\n")
}
