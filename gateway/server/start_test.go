package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// takenAddress returns an address on which the test listens.
func takenAddress(t *testing.T) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	return ln.Addr().String()
}

// asNode adds the keys that a node of a cluster needs beside cluster.listen.
func asNode(t *testing.T, s settings) settings {
	s["node"], s["cluster.secret"], s["cluster.seeds"] = "n1", "secret", takenAddress(t)+","+takenAddress(t)
	return s
}

func TestAllPortsInUseAreNamedWithTheirFlags(t *testing.T) {
	t.Parallel()
	for _, taken := range [][]string{{"amqp", "kafka", "http"}, {"amqp", "http"}, {"cluster"}, {"cluster", "kafka", "http"}} {
		s := settings{}
		var want []string
		for _, name := range taken {
			addr := takenAddress(t)
			s[name+".listen"] = addr
			want = append(want, fmt.Sprintf("%s.listen is %s (test): address already in use, change it with --%[1]s HOST:PORT", name, addr))
		}
		if slices.Contains(taken, "cluster") {
			s = asNode(t, s)
		}
		err := Serve(t.Context(), Options{Config: configure(t, s), Log: zap.NewNop()})
		if err == nil || err.Error() != "the broker could not start: "+strings.Join(want, "; ") {
			t.Errorf("the error is %v, want %q", err, want)
		}
	}
}

func TestClientsAreRefusedWhileTheLogOpens(t *testing.T) {
	t.Parallel()
	// The broker would name this port if it tried to listen before the log is open.
	c := configure(t, settings{"amqp.listen": takenAddress(t)})
	disk := vfs.NewFault(vfs.OS, func(vfs.Op) error { return syscall.EIO })
	if err := Serve(t.Context(), Options{Config: c, Log: zap.NewNop(), fs: disk}); !errors.Is(err, syscall.EIO) {
		t.Errorf("the error is %v, want that of the log", err)
	}
}

func TestUnusableDataDirectoryComesWithAdvice(t *testing.T) {
	t.Parallel()
	c := configure(t, nil)
	for cause, want := range map[error]string{
		syscall.EACCES: fmt.Sprintf("sudo install -d -m 700 -o %d '%s'", os.Geteuid(), c.Data),
		syscall.EROFS:  "mount the data directory writable",
	} {
		// The fault is injected, because file modes do not stop a test that runs as root.
		disk := vfs.NewFault(vfs.OS, func(vfs.Op) error { return cause })
		err := Serve(t.Context(), Options{Config: c, Log: zap.NewNop(), fs: disk})
		if !errors.Is(err, cause) || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "--data") {
			t.Errorf("the error is %v, want %q and --data in it", err, want)
		}
	}
	if err := withDirectoryAdvice(t.TempDir(), syscall.EACCES); !strings.Contains(err.Error(), "make that user the owner") {
		t.Errorf("for an existing directory the error is %v", err)
	}
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, s := range []settings{{"data": file}, asNode(t, settings{"data": file, "cluster.listen": "127.0.0.1:0"})} {
		err := Serve(t.Context(), Options{Config: configure(t, s), Log: zap.NewNop()})
		if err == nil || !strings.Contains(err.Error(), "name another directory with --data") {
			t.Errorf("%v: the error is %v", s, err)
		}
	}
}

func TestFirstPageSaysWhatThisIs(t *testing.T) {
	t.Parallel()
	b := launch(t, Options{Config: configure(t, settings{"node": "<n1>", "kafka.listen": ""})})
	code, page := b.get("/")
	for _, want := range []string{"<h1>Polylog", "message broker", "&lt;n1&gt;", "<td>ready", b.Addresses()["amqp"], `href="metrics"`} {
		if code != 200 || !strings.Contains(page, want) {
			t.Errorf("status %d, want %q in\n%s", code, want, page)
		}
	}
	for _, off := range []string{"<th>Kafka", "pprof", "cluster"} {
		if strings.Contains(page, off) {
			t.Errorf("the page offers %q, which is not served", off)
		}
	}
}

func TestAStopDuringTheStartIsNoFailure(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithCancel(t.Context())
	stop()
	if err := Serve(ctx, Options{Config: configure(t, nil), Log: zap.NewNop()}); err != nil {
		t.Error(err)
	}
}
