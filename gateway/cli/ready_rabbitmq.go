package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/config"
)

// rabbitMQTools are the names under which the binary answers RabbitMQ's health checks.
var rabbitMQTools = []string{"rabbitmq-diagnostics", "rabbitmqctl"}

// rabbitMQChecks maps each check to its route below /api/health/checks/. A route that ends with a
// slash takes an argument. A check without a route asks /readyz, which needs no login.
var rabbitMQChecks = map[string]string{
	"await_startup":           "",
	"check_port_connectivity": "",
	"check_running":           "",
	"check_virtual_hosts":     "",
	"cluster_status":          "",
	"is_running":              "",
	"node_health_check":       "",
	"ping":                    "",
	"status":                  "",
	"check_alarms":            "alarms",
	"check_local_alarms":      "local-alarms",
	"check_port_listener":     "port-listener/",
	"check_protocol_listener": "protocol-listener/",
}

func runRabbitMQCheck(ctx context.Context, env Env, args []string) int {
	env.usage = env.path + " CHECK [flags]\n\n" +
		"This is Polylog, which supports these RabbitMQ health checks for the broker in this container:\n\n" +
		"  " +
		strings.Join(slices.Sorted(maps.Keys(rabbitMQChecks)), "\n  ")
	fs := env.Flags()
	for _, name := range []string{"q", "quiet", "s", "silent"} {
		fs.Bool(name, false, "ignored: the output is always one line")
	}
	for _, name := range []string{"n", "node"} {
		fs.String(name, "", "ignored: the broker in this container is checked regardless of `NAME`")
	}
	seconds := fs.Int("timeout", 300, "timeout for await_startup, in `SECONDS`")
	fs.IntVar(seconds, "t", *seconds, "short for -timeout")
	words, code, ok := env.parseMixed(fs, args)
	if !ok {
		return code
	}
	if len(words) == 0 {
		return env.Misused("needs the name of a health check")
	}
	route, known := rabbitMQChecks[words[0]]
	if words[0] == "join_cluster" {
		return env.Misused("this is Polylog, and the node has not joined a cluster: set POLYLOG_CLUSTER_SEEDS to form one (see docs/operate/containers.md)")
	}
	if !known {
		return env.Misused("this is Polylog, which supports only the health checks of "+
			"RabbitMQ's tools; see 'polylog help' for an alternative to %q", words[0])
	}
	if want := strings.Count(route, "/"); len(words)-1 != want {
		return env.Misused("%s got %d arguments, but takes %d", words[0], len(words)-1, want)
	}
	address, err := readyAddress("", "")
	switch {
	case err != nil:
	case route != "":
		err = askHealthCheck(ctx, env, address, route+url.PathEscape(strings.Join(words[1:], "")))
	case words[0] == "await_startup":
		err = awaitReady(ctx, address, time.Now().Add(time.Duration(*seconds)*time.Second), func(error) bool { return true })
	default:
		err = askReady(ctx, address)
	}
	if err != nil {
		return env.Failed(err)
	}
	fmt.Fprintf(env.Stdout, "Polylog: %s succeeded\n", words[0])
	return ExitOK
}

func askHealthCheck(ctx context.Context, env Env, address, route string) error {
	node := healthClient(address)
	if err := node.logIn(env); err != nil {
		return err
	}
	node.login.isDefault = false // the hint for guest names a flag that these tools lack
	_, err := node.ask(ctx, http.MethodGet, "/api/health/checks/"+route)
	if refused, ok := errors.AsType[*statusError](err); ok && refused.status == http.StatusUnauthorized {
		return fmt.Errorf("%w; set %s and %s, or use ping, which needs no login", err, config.ClientUserEnv, config.ClientPasswordEnv)
	}
	return err
}
