package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// serverLimit bounds the start and the shutdown of a broker.
const serverLimit = time.Minute

// listeners moves the four default listeners to the page's ports. These variables win over a
// configuration file, and the page's flags and variables win over them.
const listeners = `
export POLYLOG_AMQP_LISTEN=${POLYLOG_AMQP_LISTEN-127.0.0.1:5672}
export POLYLOG_KAFKA_LISTEN=${POLYLOG_KAFKA_LISTEN-127.0.0.1:9092}
export POLYLOG_MQTT_LISTEN=${POLYLOG_MQTT_LISTEN-127.0.0.1:1883}
export POLYLOG_HTTP_LISTEN=${POLYLOG_HTTP_LISTEN-127.0.0.1:15672}
`

// server is the broker of a page.
type server struct {
	stop  context.CancelFunc
	ended chan struct{}
	err   error // nil after a clean shutdown; read it when ended is closed
}

// serve starts a broker with the page's flags, in place of the one that runs, and waits until
// clients can connect.
func (sh *shell) serve(ctx context.Context, flags string) error {
	if err := sh.stopServer(); err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	s := &server{stop: stop, ended: make(chan struct{})}
	cmd := sh.bash(ctx, listeners+`exec "$BROKER" serve --addresses ../addresses`+flags)
	var log bytes.Buffer
	cmd.Stdout, cmd.Stderr = &log, &log
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = serverLimit
	if err := cmd.Start(); err != nil {
		stop()
		return err
	}
	sh.server = s
	go func() {
		defer close(s.ended)
		// Wait reports a clean shutdown as the cancellation that asked for it.
		if err := cmd.Wait(); !errors.Is(err, context.Canceled) {
			s.err = fmt.Errorf("the broker ended with %v; it printed\n%s", cmd.ProcessState, &log)
		}
	}()
	gone := false
	err := harness.Await(serverLimit, "the broker to serve", func() error {
		select {
		case <-s.ended:
			gone = true
			return nil
		default:
			_, err := os.Stat(filepath.Join(sh.dir, "addresses"))
			return err
		}
	})
	if gone {
		return errors.New("the broker did not start")
	}
	return err
}

// stopServer shuts the broker down, if one was started. A broker that ended by itself is an error.
func (sh *shell) stopServer() error {
	s := sh.server
	if s == nil {
		return nil
	}
	sh.server = nil
	s.stop()
	<-s.ended
	return s.err
}
