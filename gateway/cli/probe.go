package cli

import (
	"context"
	"time"

	"github.com/polylog-broker/polylog/gateway/cli/probe"
	"github.com/polylog-broker/polylog/gateway/config"
)

func probeCommand() Command {
	return Command{
		Name:    "probe",
		Summary: "test publishing and consuming across protocols",
		Usage: `polylog probe [flags]

Declares a temporary queue polylog-probe-..., publishes a message with each protocol, consumes all messages with
each protocol, and deletes the queue. Also connects to each node's advertised Kafka address.
Addresses are HOST:PORT or tls://HOST:PORT. Exits with status 0 if every message arrived.

Authenticates as -user or $` + config.ClientUserEnv + ` (default guest). The password comes from -password-file,
$` + config.ClientPasswordEnv + ` or a prompt. To authenticate with a token, set $` + config.ClientTokenEnv + `.`,
		Run: runProbe,
	}
}

func runProbe(ctx context.Context, env Env, args []string) int {
	var b probe.Broker
	var c nodeClient
	fs := env.Flags()
	fs.StringVar(&b.AMQP, "amqp", "127.0.0.1:5672", "connect to AMQP at `ADDR`")
	fs.StringVar(&b.Kafka, "kafka", "127.0.0.1:9092", "connect to Kafka at `ADDR`; \"\" skips Kafka")
	fs.StringVar(&b.MQTT, "mqtt", "127.0.0.1:1883", "connect to MQTT at `ADDR`; \"\" skips MQTT")
	fs.StringVar(&b.STOMP, "stomp", "", "also connect to STOMP at `ADDR`")
	fs.StringVar(&b.Vhost, "vhost", "", "the `VHOST` (default /)")
	timeout := fs.Duration("timeout", 30*time.Second, "fail after this `DURATION`")
	trustFlag(fs, "tls://", &b.Trust)
	c.login.addTo(fs)
	if code, ok := env.Parse(fs, args); !ok {
		return code
	}
	switch {
	case fs.NArg() > 0:
		return env.Misused("takes no arguments, got %q", fs.Arg(0))
	case b.AMQP == "":
		return env.Misused("-amqp must not be empty, because the queue is declared by AMQP")
	case *timeout <= 0:
		return env.Misused("-timeout must be more than 0")
	}
	if err := c.logIn(env); err != nil {
		return env.Failed(err)
	}
	b.User, b.Password = c.login.user, c.login.password
	if c.login.isToken {
		b.User, b.Password = "token", c.secret // with a token, the user name is ignored
	}
	ctx, cancel := context.WithTimeout(ctx, *timeout)
	defer cancel()
	if err := b.Run(ctx, env.Stdout); err != nil {
		return env.Failed(err)
	}
	return ExitOK
}
