package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/polylog-broker/polylog/gateway/server"
)

func serveCommand() Command {
	return Command{
		Name:    "serve",
		Summary: "run the broker",
		Usage: `polylog serve [flags]

Runs the broker. No configuration is required. By default, data is stored in ./data, and AMQP listens on port
5672 on all interfaces. Kafka (9092), MQTT (1883), and the web UI, metrics and health checks (15672) listen
on localhost. The user guest, with the password guest, can connect only from localhost.

'polylog config -example' lists all settings. You can set a key such as amqp.listen in the configuration file,
with the environment variable POLYLOG_AMQP_LISTEN, with --set amqp.listen=..., or with its own flag if it has
one. Flags override environment variables, which override the file.

SIGTERM, SIGINT and SIGHUP (except under nohup) start a clean shutdown: the broker notifies clients, finishes
their requests and closes the log. A second signal at least half a second later stops it immediately.
Confirmed messages survive both an immediate stop and a kill.

Exits with status 0 after a clean shutdown, 1 after a startup or disk failure, and 2 for invalid configuration.`,
		Run: runServe,
	}
}

func runServe(ctx context.Context, env Env, args []string) int {
	fs := env.Flags()
	var s settings
	s.addTo(fs)
	addresses := fs.String("addresses", "", "write the listener addresses to `FILE` as JSON once clients can connect; removed on shutdown")
	defaultData := fs.String("default-data", "", "store data in `DIR` unless the data setting is given")
	if code, ok := env.Parse(fs, args); !ok {
		return code
	}
	if fs.NArg() > 0 {
		return env.Misused("takes no arguments, got %q", fs.Arg(0))
	}
	c, code := s.load(env)
	if c == nil {
		return code
	}
	if err := useDefaultData(c, *defaultData); err != nil {
		return env.Misused("%s", err)
	}
	log, err := server.NewLogger(c.Log, env.Stderr)
	if err != nil {
		return env.Failed(err)
	}
	// The broker keeps running if the reader of its log output exits. By default, a write to a pipe
	// without a reader would end the process.
	signal.Ignore(syscall.SIGPIPE)
	ctx, hurry, release := untilSignals(ctx)
	defer release()
	end := make(chan error, 1)
	go func() {
		end <- server.Serve(ctx, server.Options{
			Config: c, Version: buildVersion(env.Version), Log: log, AddressesFile: *addresses, Ends: env.Ends,
			NotifySocket: os.Getenv("NOTIFY_SOCKET"),
		})
	}()
	select {
	case err = <-end:
	case <-hurry:
		err = errors.New("shutdown forced by a second signal")
	}
	if err != nil {
		log.Error(err.Error())
		return ExitFailed
	}
	return ExitOK
}

// sameSignal is the period in which a second signal counts as a duplicate of the first. The
// terminal and the parent process may both forward the same signal.
const sameSignal = 500 * time.Millisecond

// untilSignals returns a context that is cancelled by the first SIGTERM, SIGINT or SIGHUP, and a
// channel that is closed by the second.
func untilSignals(parent context.Context) (ctx context.Context, second <-chan struct{}, release func()) {
	ctx, cancel := context.WithCancelCause(parent)
	signals, hurry := make(chan os.Signal, 2), make(chan struct{})
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // Notify would undo nohup
		signal.Notify(signals, syscall.SIGHUP)
	}
	go tellApart(signals, func(sig os.Signal) { cancel(fmt.Errorf("the signal %q", sig)) }, func() { close(hurry) })
	return ctx, hurry, func() {
		signal.Stop(signals)
		close(signals)
		cancel(nil)
	}
}

// tellApart calls first for the first signal, and second for the next signal that is not a
// duplicate. It returns after that, or when signals is closed.
func tellApart(signals <-chan os.Signal, first func(os.Signal), second func()) {
	var began time.Time
	for sig := range signals {
		switch {
		case began.IsZero():
			began = time.Now()
			first(sig)
		case time.Since(began) >= sameSignal:
			second()
			return
		}
	}
}
