package cli

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// patience is how long tests wait for what must come.
const patience = time.Minute

// build returns the path of the polylog command, which it builds unless E2E_BINARY names one.
func build(t *testing.T) string {
	t.Helper()
	binary, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	return binary
}

// process is a running polylog serve.
type process struct {
	t         *testing.T
	cmd       *exec.Cmd
	stderr    bytes.Buffer // to be read after wait; empty if it goes elsewhere
	addresses map[string]string
	ended     chan struct{}
}

// serveProcess starts the real binary on free ports and waits until it serves.
func serveProcess(t *testing.T, dir string, args ...string) *process {
	t.Helper()
	file := filepath.Join(t.TempDir(), "addresses")
	args = append([]string{"serve", "--data", dir, "--amqp", "127.0.0.1:0", "--kafka", "127.0.0.1:0", "--mqtt", "", "--http", "127.0.0.1:0", "--addresses", file}, args...)
	p := &process{t: t, cmd: exec.Command(build(t), args...), ended: make(chan struct{})}
	p.cmd.Stderr = &p.stderr
	return p.start(file)
}

// start starts the process, which writes its addresses to the file, and waits until it serves.
func (p *process) start(file string) *process {
	p.t.Helper()
	t := p.t
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		p.cmd.Wait() // ProcessState says it too
		close(p.ended)
	}()
	t.Cleanup(func() {
		p.cmd.Process.Kill() // it has ended, mostly
		<-p.ended
		if t.Failed() {
			t.Logf("the process wrote:\n%s", p.stderr.String())
		}
	})
	deadline := time.Now().Add(patience)
	for {
		text, err := os.ReadFile(file)
		if err == nil {
			if err := json.Unmarshal(text, &p.addresses); err != nil {
				t.Fatal(err)
			}
			return p
		}
		select {
		case <-p.ended:
			t.Fatal("the process has ended")
		case <-time.After(5 * time.Millisecond):
		}
		if time.Now().After(deadline) {
			t.Fatal("the process does not serve")
		}
	}
}

func (p *process) signal(s os.Signal) {
	p.t.Helper()
	if err := p.cmd.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		p.t.Fatal(err)
	}
}

// wait returns the exit status.
func (p *process) wait() int {
	p.t.Helper()
	select {
	case <-p.ended:
	case <-time.After(patience):
		p.t.Fatal("the process does not end")
	}
	return p.cmd.ProcessState.ExitCode()
}

func (p *process) status(path string) int {
	p.t.Helper()
	r, err := http.Get("http://" + p.addresses["http"] + path)
	if err != nil {
		p.t.Fatal(err)
	}
	r.Body.Close()
	return r.StatusCode
}

func TestSignalsEndTheBrokerInOrder(t *testing.T) {
	t.Parallel()
	if signal.Ignored(syscall.SIGHUP) { // under nohup; a child does not inherit a handler
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP} {
		dir := filepath.Join(t.TempDir(), "data")
		p := serveProcess(t, dir, "--set", "storage.segment_bytes=4MiB")
		if code := p.status("/readyz"); code != 200 {
			t.Errorf("/readyz: %d", code)
		}
		p.signal(sig)
		if code := p.wait(); code != ExitOK {
			t.Errorf("%v: exit status %d", sig, code)
		}
		for _, want := range []string{`"msg":"ready"`, `"msg":"stopping"`, `"msg":"stopped"`} {
			if !strings.Contains(p.stderr.String(), want) {
				t.Errorf("%v: the log has no %s", sig, want)
			}
		}
		if code, stdout, _ := check(t, dir); code != ExitOK || !strings.Contains(stdout, "unsealed") && !strings.Contains(stdout, "segments") {
			t.Errorf("%v: check of the log: exit status %d, %s", sig, code, stdout)
		}
	}
}

func TestAnIgnoredHangupStaysIgnored(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "addresses")
	p := &process{t: t, ended: make(chan struct{})}
	p.cmd = exec.Command("nohup", build(t), "serve", "--data", filepath.Join(t.TempDir(), "data"),
		"--amqp", "", "--kafka", "127.0.0.1:0", "--mqtt", "", "--http", "127.0.0.1:0", "--addresses", file)
	p.cmd.Stderr = &p.stderr
	p.start(file)
	p.signal(syscall.SIGHUP)
	if code := p.status("/readyz"); code != 200 {
		t.Errorf("/readyz: %d", code)
	}
	p.signal(syscall.SIGTERM)
	if code := p.wait(); code != ExitOK {
		t.Errorf("exit status %d", code)
	}
	if !strings.Contains(p.stderr.String(), syscall.SIGTERM.String()) {
		t.Error("the log does not name SIGTERM as the reason to stop")
	}
}

func TestClientsAreToldOfTheEnd(t *testing.T) {
	t.Parallel()
	p := serveProcess(t, filepath.Join(t.TempDir(), "data"), "--set", "amqp.close_timeout=1m")
	amqp := openAMQP(t, p.addresses["amqp"])
	kafka, err := net.Dial("tcp", p.addresses["kafka"])
	if err != nil {
		t.Fatal(err)
	}
	defer kafka.Close()
	// A connection that the broker has not accepted yet has no clean end: ask it something first
	// (ApiVersions v0, no client id).
	if err := kafka.SetDeadline(time.Now().Add(patience)); err != nil {
		t.Fatal(err)
	}
	if _, err := kafka.Write([]byte{0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff}); err != nil {
		t.Fatal(err)
	}
	size := make([]byte, 4)
	if _, err := io.ReadFull(kafka, size); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(kafka, make([]byte, binary.BigEndian.Uint32(size))); err != nil {
		t.Fatal(err)
	}
	p.signal(syscall.SIGTERM)
	if args := amqp.expect(10, 50); binary.BigEndian.Uint16(args) != 320 { // connection.close
		t.Errorf("the connection is closed with the code %d, want 320", binary.BigEndian.Uint16(args))
	}
	amqp.method(10, 51)
	if code := p.wait(); code != ExitOK {
		t.Errorf("exit status %d", code)
	}
	for _, conn := range []net.Conn{amqp.conn, kafka} {
		if err := conn.SetDeadline(time.Now().Add(patience)); err != nil {
			t.Fatal(err)
		}
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("the end of a connection is %v, want a clean one", err)
		}
	}
}

// A log that nobody reads is no reason to end.
func TestBrokerGoesOnWithoutAReaderOfItsLog(t *testing.T) {
	t.Parallel()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	file := filepath.Join(t.TempDir(), "addresses")
	p := &process{t: t, ended: make(chan struct{})}
	p.cmd = exec.Command(build(t), "serve", "--data", filepath.Join(t.TempDir(), "data"), "--amqp", "", "--kafka", "127.0.0.1:0", "--mqtt", "", "--http", "127.0.0.1:0", "--addresses", file)
	p.cmd.Stderr = w
	r.Close()
	p.start(file)
	if code := p.status("/readyz"); code != 200 {
		t.Errorf("/readyz: %d", code)
	}
	p.signal(syscall.SIGTERM)
	if code := p.wait(); code != ExitOK {
		t.Errorf("exit status %d", code)
	}
}

// A terminal and a wrapper may both pass on one signal. The time between the two tells whether they
// are one, so this test has a clock of its own.
func TestSignalThatComesTwiceAtOnceIsOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		signals, seconds := make(chan os.Signal, 2), 0
		var firsts []os.Signal
		go tellApart(signals, func(sig os.Signal) { firsts = append(firsts, sig) }, func() { seconds++ })
		for _, c := range []struct {
			wait time.Duration
			want int
		}{{0, 0}, {0, 0}, {sameSignal - 1, 0}, {1, 1}} {
			time.Sleep(c.wait)
			signals <- syscall.SIGTERM
			synctest.Wait()
			if len(firsts) != 1 || firsts[0] != syscall.SIGTERM || seconds != c.want {
				t.Errorf("%v later: %v, and %d others", c.wait, firsts, seconds)
			}
		}
	})
}

// A client that does not go holds up the orderly end for the configured time; who does not want to
// wait sends another signal.
func TestSecondSignalEndsTheBrokerAtOnce(t *testing.T) {
	t.Parallel()
	p := serveProcess(t, filepath.Join(t.TempDir(), "data"), "--set", "shutdown.timeout=1h", "--set", "amqp.handshake_timeout=10m", "--set", "amqp.close_timeout=1h")
	openAMQP(t, p.addresses["amqp"])
	deadline := time.After(patience)
	for over := false; !over; {
		p.signal(syscall.SIGTERM)
		select {
		case <-p.ended:
			over = true
		case <-time.After(100 * time.Millisecond):
		case <-deadline:
			t.Fatal("the process does not end")
		}
	}
	if code := p.wait(); code != ExitFailed {
		t.Errorf("exit status %d, want %d", code, ExitFailed)
	}
	if !strings.Contains(p.stderr.String(), "forced by a second signal") {
		t.Error("the log does not say why")
	}
}

func TestSecondProcessOnTheSameDataIsRefused(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	p := serveProcess(t, dir)
	code, stdout, stderr := output(func(env Env) int {
		return Run(t.Context(), env, []string{"serve", "--data", dir, "--amqp", "", "--kafka", "", "--mqtt", "", "--http", ""})
	})
	if code != ExitFailed || stdout != "" || !strings.Contains(stderr, "the data directory "+dir+" is in use by") {
		t.Errorf("exit status %d, stdout %q, stderr %q", code, stdout, stderr)
	}
	if code := p.status("/readyz"); code != 200 {
		t.Errorf("after that the first is not ready: %d", code)
	}
}

func TestKilledBrokerStartsAgain(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	p := serveProcess(t, dir)
	p.signal(syscall.SIGKILL)
	p.wait()
	if code := serveProcess(t, dir).status("/healthz"); code != 200 {
		t.Errorf("/healthz: %d", code)
	}
}

func TestServeRefusesWhatItDoesNotUnderstand(t *testing.T) {
	t.Parallel()
	missing := filepath.Join(t.TempDir(), "missing.yaml")
	file := filepath.Join(t.TempDir(), "polylog.yaml")
	if err := os.WriteFile(file, []byte("amqp:\n  lisen: :5672\nkafka:\n  partitions: 0\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"serve", "config"} {
		for _, c := range []struct {
			args   []string
			stderr []string
		}{
			{[]string{"now"}, []string{`takes no arguments, got "now"`}},
			{[]string{"--mqtt", "x"}, []string{"--mqtt: mqtt.listen is \"x\": not HOST:PORT"}},
			{[]string{"--amqp", "5672"}, []string{`--amqp: amqp.listen is "5672": not HOST:PORT`}},
			{[]string{"--set", "amqp.listen"}, []string{"write it as KEY=VALUE"}},
			{[]string{"--set", "sync.policy=never"}, []string{`--set: sync.policy is "never"`}},
			{[]string{"--config", missing}, []string{missing, "no such file"}},
			{[]string{"--config", file}, []string{file + `:2: unknown key "amqp.lisen", did you mean "amqp.listen"?`, file + `:4: kafka.partitions is "0": out of range; allowed: 1 to 10000`}},
		} {
			code, stdout, stderr := output(func(env Env) int { return Run(t.Context(), env, append([]string{command}, c.args...)) })
			for _, want := range c.stderr {
				if code != ExitUsage || stdout != "" || !strings.Contains(stderr, want) {
					t.Errorf("polylog %s %v: exit status %d, stdout %q, stderr %q; want %q", command, c.args, code, stdout, stderr, want)
				}
			}
		}
	}
}

func TestConfigPrintsWhatServeWouldUse(t *testing.T) {
	file := filepath.Join(t.TempDir(), "polylog.yaml")
	if err := os.WriteFile(file, []byte("node: fromfile\nkafka: {partitions: 3}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	hideTestVariables(t)
	t.Setenv("POLYLOG_KAFKA_PARTITIONS", "4")
	t.Setenv("POLYLOG_LOG_LEVEL", "debug")
	code, stdout, stderr := output(func(env Env) int {
		return Run(t.Context(), env, []string{"config", "--config", file, "--data", "/there", "--kafka", "", "--set", "log.level=warn"})
	})
	if code != ExitOK || stderr != "" {
		t.Fatalf("exit status %d, stderr %q", code, stderr)
	}
	for _, want := range []string{"data: /there\n", "node: fromfile\n", "  partitions: 4\n", "  level: warn\n", "  listen: \"\"\n", "    password_hash: \"$2a$"} {
		if !strings.Contains(stdout, want) {
			t.Errorf("%q is not in\n%s", want, stdout)
		}
	}
	if strings.Contains(stdout, "password: guest") {
		t.Error("a password is printed")
	}
}

func TestConfigWarnsOfWhatWasProbablyNotMeant(t *testing.T) {
	t.Setenv("POLYLOG_PORT_5672_TCP_ADDR", "10.0.0.1")
	code, stdout, stderr := output(func(env Env) int {
		return Run(t.Context(), env, []string{"config", "--amqp", "", "--kafka", "", "--mqtt", ""})
	})
	if code != ExitOK || stdout == "" || !strings.Contains(stderr, "POLYLOG_PORT_5672_TCP_ADDR") || !strings.Contains(stderr, "no client can connect") {
		t.Errorf("exit status %d, stderr %q", code, stderr)
	}
}

func TestConfigExampleIsTheShippedFile(t *testing.T) {
	t.Parallel()
	shipped, err := os.ReadFile("../config/example.yaml")
	if err != nil {
		t.Fatal(err)
	}
	if code, stdout, stderr := output(func(env Env) int { return Run(t.Context(), env, []string{"config", "-example"}) }); code != ExitOK || stderr != "" || stdout != string(shipped) {
		t.Errorf("exit status %d, stderr %q; the text is another than the shipped file's", code, stderr)
	}
	if code, _, stderr := output(func(env Env) int { return Run(t.Context(), env, []string{"config", "-example", "--data", "x"}) }); code != ExitUsage || stderr == "" {
		t.Errorf("with another flag: exit status %d, stderr %q", code, stderr)
	}
}

// The shipped example is no ornament: a broker starts with it.
func TestShippedExampleStartsABroker(t *testing.T) {
	t.Parallel()
	p := serveProcess(t, filepath.Join(t.TempDir(), "data"), "--config", "../config/example.yaml")
	if code := p.status("/readyz"); code != 200 {
		t.Errorf("/readyz: %d", code)
	}
	p.signal(syscall.SIGTERM)
	if code := p.wait(); code != ExitOK {
		t.Errorf("exit status %d", code)
	}
}

func TestServeEndsWithItsContext(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "addresses")
	ctx, stop := context.WithCancel(t.Context())
	go func() {
		defer stop()
		deadline := time.Now().Add(patience)
		for time.Now().Before(deadline) {
			if _, err := os.Stat(file); !errors.Is(err, fs.ErrNotExist) {
				return
			}
			time.Sleep(5 * time.Millisecond)
		}
	}()
	code, stdout, stderr := output(func(env Env) int {
		return Run(ctx, env, []string{"serve", "--data", filepath.Join(t.TempDir(), "data"), "--amqp", "", "--kafka", "127.0.0.1:0", "--mqtt", "", "--http", "", "--addresses", file})
	})
	if code != ExitOK || stdout != "" || !strings.Contains(stderr, `"msg":"ready"`) {
		t.Errorf("exit status %d, stdout %q, stderr %q", code, stdout, stderr)
	}
	if _, err := os.Stat(file); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the file of addresses could not be removed: %v", err)
	}
}
