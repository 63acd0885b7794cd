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
	"time"

	"github.com/polylog-broker/polylog/gateway/config"
)

// readyTimeout is below the timeout of the image's health check, so that the engine records a
// reason.
const readyTimeout = 4 * time.Second

func readyCommand() Command {
	return Command{
		Name:    "ready",
		Summary: "say whether a broker serves clients",
		Usage: `polylog ready [flags]

Asks a broker's /readyz and prints one line. The exit status is 0 if the broker serves clients, and 1 if not.
Without --http, the address is http.listen of the environment or the configuration file, as for 'polylog serve'.`,
		Run: runReady,
	}
}

func runReady(ctx context.Context, env Env, args []string) int {
	fs := env.Flags()
	given := fs.String("http", "", "ask the broker whose http.listen is `ADDR`")
	file := fs.String("config", "", "read http.listen from `FILE`")
	if code, ok := env.Parse(fs, args); !ok {
		return code
	}
	if fs.NArg() > 0 {
		return env.Misused("takes no arguments, got %q", fs.Arg(0))
	}
	address, err := readyAddress(*given, *file)
	if err == nil {
		err = askReady(ctx, address)
	}
	if err != nil {
		fmt.Fprintln(env.Stdout, "not ready:", strings.Join(strings.Fields(err.Error()), " "))
		return ExitFailed
	}
	fmt.Fprintln(env.Stdout, "ready")
	return ExitOK
}

// readyAddress finds the broker's HTTP address. It loads the whole configuration only if it must,
// because that may be incomplete without the flags that the broker was given.
func readyAddress(given, file string) (string, error) {
	listen := cmp.Or(given, os.Getenv(config.EnvPrefix+"HTTP_LISTEN"))
	if listen == "" {
		c, err := config.Load(file, os.Environ(), nil)
		if err != nil {
			return "", err
		}
		if listen = c.HTTP.Listen; listen == "" {
			return "", errors.New("http.listen is off, so the broker cannot be asked")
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
		return fmt.Errorf("%s answers %d: %.300s", address, refused.status, refused.text)
	}
	return err
}
