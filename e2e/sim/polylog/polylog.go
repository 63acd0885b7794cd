// Package polylog links the broker into a test binary, so that package harness can run its nodes
// and commands in a simulation.
package polylog

import (
	"context"
	"io"
	"net/http"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/gateway/cli"
)

// Main runs the tests and exits. TestMain calls it.
func Main(m *testing.M) {
	if sim.Running() { // all processes share this pool, and a connection dies with the one that made it
		http.DefaultTransport.(*http.Transport).DisableKeepAlives = true
	}
	harness.Main(m, func(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
		return cli.Run(ctx, cli.Env{Stdin: stdin, Stdout: stdout, Stderr: stderr}, args)
	})
}
