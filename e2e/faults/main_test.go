package faults

import (
	"fmt"
	"os"
	"testing"

	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim/polylog"
)

const patience = client.Patience

var must, await = client.Must, client.Await

// TestMain also runs the processes that the tests start from this binary in order to kill them.
func TestMain(m *testing.M) {
	if dir := os.Getenv(victimDir); dir != "" {
		if err := victim(dir); err != nil {
			fmt.Fprintln(os.Stderr, "victim:", err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	if setting := os.Getenv(deviceVar); setting != "" {
		fmt.Fprintln(os.Stderr, "device:", runDevice(setting))
		os.Exit(1)
	}
	polylog.Main(m)
}
