package cli

import (
	"errors"
	"flag"
	"fmt"
	"strings"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/internal/importer"
)

var rabbitMQImport = apiCall{
	name: "import rabbitmq", arguments: "URL", summary: "copy a RabbitMQ's definitions and streams, and move its messages", define: importRabbitMQ,
	about: `Imports the definitions of the management API at URL, such as http://USER@HOST:15672. Then MOVES the
waiting messages of its queues: each is removed there when it is on the disk here. After Ctrl-C or a crash
the same command goes on; a crash can leave messages here twice.

Streams are copied with their offsets, and take other writers only after -finish.

` + needsSource,
}

func importRabbitMQ(fs *flag.FlagSet) apiAction {
	f := new(importFlags)
	m := &importer.RabbitMQ{Job: &f.job}
	f.addTo(fs)
	f.addFollowing(fs, "streams")
	addPattern(fs, "vhosts", &m.Vhosts)
	addPattern(fs, "queues", &m.Queues)
	fs.BoolVar(&m.Definitions, "definitions", true, "import all users, and all definitions of the vhosts, whichever queues are chosen")
	fs.Func("read-by", "read messages by this `VERSION` of AMQP: 0-9-1, 1.0 or both (default: both from RabbitMQ 4, else 0-9-1)", func(text string) error {
		m.ReadBy = text
		if text != importer.ReadBy091 && text != importer.ReadBy10 && text != importer.ReadByBoth {
			return errors.New("it must be 0-9-1, 1.0 or both")
		}
		return nil
	})
	amqp := fs.String("amqp", "", "the source's AMQP `ADDRESS`: amqp://HOST:PORT or amqps://HOST:PORT (default: what its API names)")
	return func(r *apiRequest) (err error) {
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
				err = errors.New("the login is that of the URL")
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
		return f.run(r, "messages", m.Run)
	}
}
