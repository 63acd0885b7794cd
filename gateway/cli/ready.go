package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/polylog-broker/polylog/gateway/config"
)

// readyTimeout is below the usual timeouts of health checks, so that the container engine records a
// reason.
const readyTimeout = 4 * time.Second

func readyCommand() Command {
	return Command{
		Name:    "ready",
		Summary: "check whether a broker is ready for clients",
		Usage: `polylog ready [flags]

Checks the broker's /readyz endpoint and prints one line. Exits with status 0 if it is ready, and 1 otherwise.
--wait waits for a broker that is still starting, but not for one that has been ready before.
The default address is $` + config.ClientHTTPEnv + `, or else http.listen from the environment or the
configuration file, as for 'polylog serve'.`,
		Run: runReady,
	}
}

func runReady(ctx context.Context, env Env, args []string) int {
	fs := env.Flags()
	given := fs.String("http", "", "check the broker at `ADDR` (its http.listen)")
	file := fs.String("config", "", "read http.listen from `FILE`")
	wait := fs.Duration("wait", 0, "maximum `DURATION` to wait for the broker to start")
	if code, ok := env.Parse(fs, args); !ok {
		return code
	}
	if fs.NArg() > 0 {
		return env.Misused("takes no arguments, got %q", fs.Arg(0))
	}
	address, err := readyAddress(*given, *file)
	if err == nil {
		err = awaitReady(ctx, address, time.Now().Add(*wait), isStarting)
	}
	if err != nil {
		fmt.Fprintln(env.Stdout, "not ready:", strings.Join(strings.Fields(err.Error()), " "))
		return ExitFailed
	}
	fmt.Fprintln(env.Stdout, "ready")
	return ExitOK
}

// readyAddress finds the broker's HTTP address. It loads the whole configuration only if it must,
// because the configuration may be incomplete without the broker's command-line flags.
func readyAddress(given, file string) (string, error) {
	listen := cmp.Or(given, os.Getenv(config.EnvPrefix+"HTTP_LISTEN"))
	if client := os.Getenv(config.ClientHTTPEnv); given == "" && file == "" && client != "" {
		return client, nil
	}
	if listen == "" {
		c, err := config.Load(file, os.Environ(), nil)
		if err != nil {
			return "", err
		}
		if listen = c.HTTP.Listen; listen == "" {
			return "", errors.New("http.listen is off, so the broker's readiness cannot be checked")
		}
	}
	host, port, err := net.SplitHostPort(listen)
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, port), err
}

// healthClient returns a client that uses no proxy.
func healthClient(address string) *nodeClient {
	return &nodeClient{address: address, client: http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: readyTimeout}}
}

func askReady(ctx context.Context, address string) error {
	_, err := healthClient(address).ask(ctx, http.MethodGet, "/readyz")
	if refused, ok := errors.AsType[*statusError](err); ok {
		if reason, is := strings.CutPrefix(refused.text, errStarting.Error()+":"); is {
			return fmt.Errorf("%s answers %d: %w:%.300s", address, refused.status, errStarting, reason)
		}
		return fmt.Errorf("%s answers %d: %.300s", address, refused.status, refused.text)
	}
	return err
}

// errStarting is the prefix of the response of a node that has never been ready.
var errStarting = errors.New("starting")

// isStarting reports whether an error means that the broker is still starting. A single node opens
// its ports only after it has replayed its log.
func isStarting(err error) bool {
	return errors.Is(err, errStarting) || errors.Is(err, syscall.ECONNREFUSED)
}

// awaitReady retries until the deadline, as long as the errors are temporary.
func awaitReady(ctx context.Context, address string, deadline time.Time, waits func(error) bool) error {
	for {
		err := askReady(ctx, address)
		if err == nil || !waits(err) || ctx.Err() != nil || time.Now().After(deadline) {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
}
