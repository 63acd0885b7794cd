package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/polylog-broker/polylog/gateway"
)

func serveCommand() Command {
	return Command{
		Name:    "serve",
		Summary: "run the broker",
		Usage: `polylog serve [flags]

Runs the broker until it is told to stop. It needs no configuration: by default the log is in ./data, AMQP is served on port 5672 to
everybody (the user guest with the password guest may log in from this machine only), Kafka on port 9092, MQTT on port 1883 and
metrics and health on port 15672 to this machine.

'polylog config -example' prints every key of the configuration file. The environment variable POLYLOG_AMQP_LISTEN sets the key
amqp.listen, and so on; --set amqp.listen=... does too, and a flag of its own if there is one. Flags win over variables, variables over
the file.

SIGTERM, SIGINT and SIGHUP (except under nohup) shut it down cleanly: it tells clients, finishes their requests and closes the log. Another
signal, half a second or more later, ends it at once. Neither that nor a kill loses what was confirmed.

The exit status is 0 after a clean shutdown, 1 if the broker could not start or its disk failed, 2 if the configuration is wrong.`,
		Run: runServe,
	}
}

func runServe(ctx context.Context, env Env, args []string) int {
	fs := env.Flags()
	var s settings
	s.addTo(fs)
	addresses := fs.String("addresses", "", "write the addresses that are served to `FILE`, as JSON, once clients can connect; it is removed at the end")
	defaultData := fs.String("default-data", "", "keep the log in `DIR`, unless a setting names another directory")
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
	log, err := gateway.NewLogger(c.Log, env.Stderr)
	if err != nil {
		return env.Failed(err)
	}
	// When nobody reads the log any more, the broker goes on without one. By default a write to a pipe
	// without a reader would end the process.
	signal.Ignore(syscall.SIGPIPE)
	ctx, hurry, release := untilSignals(ctx)
	defer release()
	end := make(chan error, 1)
	go func() {
		end <- gateway.Serve(ctx, gateway.Options{
			Config: c, Version: buildVersion(env.Version), Log: log, AddressesFile: *addresses, Ends: env.Ends,
			NotifySocket: os.Getenv("NOTIFY_SOCKET"),
		})
	}()
	select {
	case err = <-end:
	case <-hurry:
		err = errors.New("ended at once, as a second signal asked")
	}
	if err != nil {
		log.Error(err.Error())
		return ExitFailed
	}
	return ExitOK
}

// sameSignal is how long after a signal another one is taken for the same: a terminal and the
// program that started this one may both pass it on.
const sameSignal = 500 * time.Millisecond

// untilSignals returns a context that the first SIGTERM, SIGINT or SIGHUP ends, and a channel that
// the second one closes.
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

// tellApart calls first for the first signal, and second for the next one that is not the same one
// again. It returns after that, or when signals is closed.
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
