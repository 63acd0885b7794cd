package cli

import (
	"context"
	"time"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/internal/probe"
)

func probeCommand() Command {
	return Command{
		Name:    "probe",
		Summary: "send a message by each protocol, and read it by each",
		Usage: `polylog probe [flags]

Declares a queue polylog-probe-... in one vhost, sends a message to it by each protocol, reads all of them by each
protocol, and deletes the queue. It also connects to the address that each node advertises to Kafka clients.
An address is HOST:PORT, or tls://HOST:PORT. The exit status is 0 if every message arrived.

Logs in as the user of -user or $` + config.ClientUserEnv + `, or else as guest. The password comes from -password-file,
$` + config.ClientPasswordEnv + ` or the terminal. $` + config.ClientTokenEnv + ` holds a token.`,
		Run: runProbe,
	}
}

func runProbe(ctx context.Context, env Env, args []string) int {
	var b probe.Broker
	var c nodeClient
	fs := env.Flags()
	fs.StringVar(&b.AMQP, "amqp", "127.0.0.1:5672", "reach AMQP at `ADDR`")
	fs.StringVar(&b.Kafka, "kafka", "127.0.0.1:9092", "reach Kafka at `ADDR`; \"\" leaves it out")
	fs.StringVar(&b.MQTT, "mqtt", "127.0.0.1:1883", "reach MQTT at `ADDR`; \"\" leaves it out")
	fs.StringVar(&b.STOMP, "stomp", "", "also reach STOMP, at `ADDR`")
	fs.StringVar(&b.Vhost, "vhost", "", "the `VHOST` (default /)")
	timeout := fs.Duration("timeout", 30*time.Second, "give up after so `LONG`")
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
		b.User, b.Password = "token", c.secret // the name beside a token does not count
	}
	ctx, cancel := context.WithTimeout(ctx, *timeout)
	defer cancel()
	if err := b.Run(ctx, env.Stdout); err != nil {
		return env.Failed(err)
	}
	return ExitOK
}
