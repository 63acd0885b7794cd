package cli

import (
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"strings"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/importer/rabbitmq"
	"github.com/polylog-broker/polylog/gateway/transport/certs"
)

var rabbitMQImport = apiCall{
	name: "import rabbitmq", arguments: "URL", summary: "migrate definitions, messages and streams from RabbitMQ", define: importRabbitMQ,
	about: `Imports definitions from the management API at URL, such as http://USER@HOST:15672, then transfers queued
messages. Each message is REMOVED from RabbitMQ once Polylog has it on disk. To resume after Ctrl-C or a
crash, run the same command again. A crash can cause duplicates in Polylog.

Streams are copied with their offsets, and become writable after -finish.

With -follow -both, messages are forwarded to whichever broker has their consumers, so each client can
switch brokers at any time. 'polylog import status' shows the migration's progress.

` + needsSource,
}

func importRabbitMQ(fs *flag.FlagSet) apiAction {
	f := new(importFlags)
	m := &rabbitmq.RabbitMQ{Job: &f.job}
	f.addTo(fs)
	f.addFollowing(fs, "streams")
	addPattern(fs, "vhosts", &m.Vhosts)
	addPattern(fs, "queues", &m.Queues)
	fs.BoolVar(&m.Definitions, "definitions", true, "import all users and the vhosts' definitions, except excluded queues")
	fs.Func("read-by", "consume with this AMQP `VERSION`: 0-9-1, 1.0 or both (default: both for RabbitMQ 4 and later, otherwise 0-9-1)", func(text string) error {
		m.ReadBy = text
		if text != rabbitmq.ReadBy091 && text != rabbitmq.ReadBy10 && text != rabbitmq.ReadByBoth {
			return errors.New("it must be 0-9-1, 1.0 or both")
		}
		return nil
	})
	fs.BoolVar(&m.IgnoresRetained, "ignore-retained", false, "finish although the source serves MQTT, and may hold retained messages")
	amqp := fs.String("amqp", "", "the source's AMQP `ADDRESS`: amqp://HOST:PORT or amqps://HOST:PORT (default: discovered through its API)")
	fs.BoolVar(&m.Both, "both", false, "with -follow: forward messages and declarations in both directions, so that clients can migrate one at a time")
	fs.Func("here", "with -both: always forward queues whose full name matches this `REGEXP` to Polylog", wholeMatch(&m.Here))
	fs.Func("there", "with -both: always forward queues matching this `REGEXP` to the source; with -finish: return their messages and roll back the migration", wholeMatch(&m.There))
	fs.StringVar(&m.Metrics, "metrics", "", "with -both: serve /metrics and /readyz at this `ADDRESS`")
	amqpHere := fs.String("amqp-here", "", "Polylog's AMQP `ADDRESS`, in the format of -amqp (default: discovered through its API)")
	return func(r *apiRequest) (err error) {
		if err := checkJoining(m); err != nil {
			return err
		}
		if m.Node, err = nodeAMQP(&r.node, *amqpHere); err != nil {
			return err
		}
		if m.Management, m.Password, err = f.source.login(r.Env, r.arguments[0], "http", "15672", "15671"); err != nil {
			return err
		}
		if m.User = f.source.user; m.User == "" {
			m.User, m.Password = config.GuestUser, config.GuestUser
		}
		m.Management.Path = strings.TrimSuffix(strings.TrimSuffix(m.Management.Path, "/"), "/api")
		secure := m.Management.Scheme == "https"
		secureAMQP := secure
		if *amqp != "" {
			at, err := parseSource(*amqp, "amqp", "5672", "5671")
			if err == nil && at.User != nil {
				err = errors.New("the credentials come from the URL")
			}
			if err != nil {
				return fmt.Errorf("-amqp: %w", err)
			}
			m.AMQP, secureAMQP = at.Host, at.Scheme == "amqps"
		}
		if m.TLS, err = f.source.tls(secure || secureAMQP, "https:// or amqps://"); err != nil {
			return err
		}
		if secureAMQP {
			m.AMQPTLS = m.TLS
		}
		f.isService = m.Both
		return f.run(r, "messages", m.Run)
	}
}

// checkJoining rejects flags that contradict each other. -both reads over AMQP 0-9-1, because
// browsing over AMQP 1.0 requeues messages.
func checkJoining(m *rabbitmq.RabbitMQ) error {
	switch {
	case m.Both && m.Finish:
		return errors.New("stop the command with -both, and then use -finish without it")
	case m.Both && !m.Follow && !m.DryRun:
		return errors.New("-both needs -follow")
	case m.Both && m.ReadBy != "" && m.ReadBy != rabbitmq.ReadBy091:
		return errors.New("-both reads messages only by " + rabbitmq.ReadBy091)
	case !m.Both && (m.Here != nil || m.Metrics != "" || m.There != nil && !m.Finish):
		return errors.New("-here, -there and -metrics need -both")
	case m.Both:
		m.ReadBy = rabbitmq.ReadBy091
	}
	return nil
}

// nodeAMQP returns the AMQP address of the node given with -http, with the same login and CA.
func nodeAMQP(node *nodeClient, address string) (n rabbitmq.NodeAMQP, err error) {
	n.User, n.Password = node.login.user, node.login.password
	if n.User == "" {
		n.Password = node.secret
	}
	isSecure := strings.HasPrefix(node.address, "https://")
	if at, err := parseSource(node.address, "http", "80", "443"); err == nil { // otherwise the first request reports the error
		n.Host = at.Hostname()
	}
	if address != "" {
		at, err := parseSource(address, "amqp", "5672", "5671")
		if err == nil && at.User != nil {
			err = errors.New("the credentials come from -user")
		}
		if err != nil {
			return n, fmt.Errorf("-amqp-here: %w", err)
		}
		n.Address, isSecure = at.Host, at.Scheme == "amqps"
	}
	if isSecure {
		n.TLS = &tls.Config{}
		if node.authority != "" {
			n.TLS.RootCAs, err = certs.ReadAuthorities(certs.File{Setting: "-ca", Path: node.authority})
		}
	}
	return n, err
}
