package cluster

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

func TestOnlyTheRoutineLinesOfNATSAreLeftOut(t *testing.T) {
	t.Parallel()
	var got []string
	l := &natsLog{logf: func(format string, args ...any) { got = append(got, fmt.Sprintf(format, args...)) }}
	l.warnf = l.logf
	route := func(attempt int, err error) {
		l.Errorf("Error trying to connect to route (attempt %v): %v", attempt,
			&net.OpError{Op: "dial", Addr: &net.TCPAddr{Port: 7002}, Err: err})
	}
	route(1, syscall.ECONNREFUSED)
	route(1, syscall.ECONNREFUSED)
	route(30, syscall.ECONNREFUSED)
	route(1, syscall.EHOSTUNREACH)
	l.Warnf("%s", "Waiting for routing to be established...")
	l.Warnf("Metalayer blocking snapshot took %.3fs", 0.005)
	l.Warnf("Metalayer blocking snapshot took %.3fs", 10.5)
	l.Errorf("authentication error")
	want := []string{
		"waiting for the node at :7002",
		"nats: Error trying to connect to route (attempt 30): dial :7002: connection refused",
		"nats: Error trying to connect to route (attempt 1): dial :7002: no route to host",
		"nats: Metalayer blocking snapshot took 10.500s",
		"nats: authentication error",
	}
	if !slices.Equal(got, want) {
		t.Errorf("logged\n%q, want\n%q", got, want)
	}
}

func TestFatalErrorOfNATSIsTheErrorOfTheStart(t *testing.T) {
	t.Parallel()
	o := Options{Name: "c", Node: "n1", Dir: t.TempDir(), Listen: "127.0.0.1:0", Secret: "s"}
	if err := os.Mkdir(filepath.Join(o.Dir, "order"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(o.Dir, "order", "jetstream"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	must(t, os.WriteFile(filepath.Join(OrderDir(o.Dir), nameFile), []byte("n1-used"), 0o600))
	if _, err := Start(o); err == nil || !strings.Contains(err.Error(), "not a directory") {
		t.Errorf("with a file in place of its directory, the server's error is %v", err)
	}
}
