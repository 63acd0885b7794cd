package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

// Some suites dial default ports, and delete what they find there. They run in a network namespace
// that has only loopback, so they cannot reach another broker of this machine. A given broker is
// forwarded to those ports through Unix sockets, which belong to no network namespace.

// insideEnv is set for the process in the namespace. It names a folder that holds its job, the
// sockets and, in the end, its answer.
const insideEnv = "SUITES_INSIDE_NAMESPACE"

var defaultAddress = map[service]string{
	amqpService: "127.0.0.1:5672", mqttService: "127.0.0.1:1883", managementService: "127.0.0.1:15672",
}

type job struct {
	Suite   string
	Options options
}

type answer struct {
	Report *report
	Error  string
}

// runInNamespace starts this program again for one suite, after fetching all that the suite needs.
func (o options) runInNamespace(ctx context.Context, root string, s suite) (*report, error) {
	if err := s.fetchDependencies(ctx, root); err != nil {
		return nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	folder, err := os.MkdirTemp("", "polylog-suite-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(folder) // it is ours, and holds only small files
	if err := writeJSON(filepath.Join(folder, "job"), job{s.name, o}); err != nil {
		return nil, err
	}
	for _, needed := range o.forwarded(s) {
		l, err := net.Listen("unix", filepath.Join(folder, string(needed)))
		if err != nil {
			return nil, err
		}
		defer l.Close() // this ends the forwarding
		go forward(l, "tcp", o.Given[needed])
	}
	namespaces := "-n"
	if os.Getuid() != 0 {
		namespaces = "-rn"
	}
	cmd := exec.CommandContext(ctx, "unshare", namespaces, "sh", "-c", `ip link set lo up && exec "$0"`, self)
	cmd.Env = append(os.Environ(), insideEnv+"="+folder, "GOPROXY=off", "HTTP_PROXY=", "http_proxy=")
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // it then stops its broker
	if err := cmd.Run(); err != nil {
		return nil, fmt.Errorf("in a network namespace, which needs Linux, unshare and ip: %w", err)
	}
	var a answer
	if err := readJSON(filepath.Join(folder, "answer"), &a); err != nil {
		return nil, err
	}
	if a.Report == nil {
		return nil, errors.New(a.Error)
	}
	return a.Report, nil
}

// runInside is the part of the process in the namespace.
func runInside(ctx context.Context, folder string) error {
	var j job
	if err := readJSON(filepath.Join(folder, "job"), &j); err != nil {
		return err
	}
	s, _ := suiteNamed(j.Suite) // the same program wrote the job
	for _, needed := range j.Options.forwarded(s) {
		l, err := net.Listen("tcp", defaultAddress[needed])
		if err != nil {
			return err
		}
		defer l.Close() // this ends the forwarding
		go forward(l, "unix", filepath.Join(folder, string(needed)))
	}
	got, err := j.Options.runSuite(ctx, s)
	a := answer{Report: got}
	if err != nil {
		a.Error = err.Error()
	}
	return writeJSON(filepath.Join(folder, "answer"), a)
}

// forwarded returns the services of a given broker that a suite gets.
func (o options) forwarded(s suite) []service {
	if !o.isGiven() {
		return nil
	}
	return s.services()
}

// forward joins each connection of the listener to a new one, until the listener is closed.
func forward(l net.Listener, network, address string) {
	for {
		near, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			defer near.Close() // its client sees any failure as the end of the connection
			far, err := net.DialTimeout(network, address, probeLimit)
			if err != nil {
				return
			}
			defer far.Close() // all was copied
			sent := make(chan struct{})
			go func() {
				pour(far, near)
				close(sent)
			}()
			pour(near, far)
			<-sent
		}()
	}
}

// pour copies one direction of a connection. It passes the end on and leaves the other direction
// open, so that an answer that is under way still arrives.
func pour(to, from net.Conn) {
	io.Copy(to, from)                                 // an error ends this direction too
	to.(interface{ CloseWrite() error }).CloseWrite() // it fails only if the other side is gone
}

// fetchDependencies fills the module cache with what the suite and the broker are built from.
func (s suite) fetchDependencies(ctx context.Context, root string) error {
	folders := []string{root}
	if s.python == nil && s.system == nil {
		module, err := s.moduleFolder(ctx)
		if err != nil {
			return err
		}
		folders = append(folders, filepath.Join(module, s.folder))
	}
	for _, folder := range folders {
		cmd := exec.CommandContext(ctx, "go", "list", "-deps", "-test", "-tags", "integration", ".")
		cmd.Dir = folder
		if text, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("fetching the dependencies of %s: %w: %.1000s", folder, err, text)
		}
	}
	return nil
}

func readJSON(file string, value any) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, value); err != nil {
		return fmt.Errorf("reading %s: %w", file, err)
	}
	return nil
}

func writeJSON(file string, value any) error {
	text, err := json.MarshalIndent(value, "", "\t")
	if err != nil {
		return err
	}
	return os.WriteFile(file, append(text, '\n'), 0o644)
}
