package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// withTLS starts a peer with the certificate of the Polylog that it is compared with.
func withTLS(launch func(*harness.TLS) (*contestant, error)) starter {
	return func(serve []string) (ours, theirs *contestant, err error) {
		b, err := harness.Launch(harness.Options{Args: serve, TLS: true})
		if err != nil {
			return nil, nil, err
		}
		if theirs, err = launch(b.TLS); err != nil {
			return nil, nil, errors.Join(err, b.Close())
		}
		ours = &contestant{name: "Polylog", amqp: []string{"amqps://" + b.TLS.AMQP + "/"}, kafka: []string{"ssl://" + b.TLS.Kafka}}
		ours.flags, ours.close = []string{"-ca", b.TLS.CA}, b.Close
		return ours, theirs, nil
	}
}

func rabbitMQWithTLS(t *harness.TLS) (*contestant, error) {
	address, err := harness.FreeAddress()
	if err != nil {
		return nil, err
	}
	p, err := harness.LaunchRabbitMQ("listeners.ssl.default = "+address, "ssl_options.verify = verify_none",
		"ssl_options.certfile = "+filepath.Join(t.Dir, "server.pem"), "ssl_options.keyfile = "+filepath.Join(t.Dir, "server.key"))
	if err != nil {
		return nil, err
	}
	return &contestant{name: p.Name, amqp: []string{"amqps://" + address + "/"}, close: p.Close}, nil
}

func kafkaWithTLS(t *harness.TLS) (*contestant, error) {
	key, keyErr := os.ReadFile(filepath.Join(t.Dir, "server.key"))
	cert, certErr := os.ReadFile(filepath.Join(t.Dir, "server.pem"))
	store := filepath.Join(t.Dir, "keystore.pem") // Kafka wants both in one file
	if err := errors.Join(keyErr, certErr, os.WriteFile(store, append(key, cert...), 0o600)); err != nil {
		return nil, err
	}
	p, err := harness.LaunchKafka(deletesAtOnce, "ssl.keystore.type=PEM", "ssl.keystore.location="+store,
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL")
	if err != nil {
		return nil, err
	}
	return &contestant{name: p.Name, kafka: []string{"ssl://" + p.TLSAddress}, close: p.Close}, nil
}

// grants is the number of users in the table of permissions, each with one permission.
const grants = 10_000

// limitedAndGuest starts one Polylog, and compares a user whose permission has expressions with
// guest, who is not checked at all.
func limitedAndGuest(serve []string) (limited, guest *contestant, err error) {
	b, err := harness.Launch(harness.Options{Args: serve})
	if err != nil {
		return nil, nil, err
	}
	if err := importUsers(b); err != nil {
		return nil, nil, errors.Join(err, b.Close())
	}
	limited = &contestant{name: "Polylog", amqp: []string{"amqp://user-0:secret@" + b.AMQP + "/"}, close: b.Close}
	return limited, &contestant{name: "guest", amqp: []string{b.AMQP}, close: func() error { return nil }}, nil
}

func importUsers(b *harness.Broker) error {
	const pattern = `^(polylog-bench|amq\.default$)`
	var users, permissions []map[string]string
	for i := range grants {
		name := fmt.Sprint("user-", i)
		users = append(users, map[string]string{"name": name, "password_hash": ""})
		permissions = append(permissions, map[string]string{"user": name, "vhost": "/", "configure": pattern, "write": pattern, "read": pattern})
	}
	users[0] = map[string]string{"name": "user-0", "password": "secret"}
	text, err := json.Marshal(map[string]any{"users": users, "permissions": permissions})
	file := filepath.Join(filepath.Dir(b.Dir), "definitions.json")
	binary, binaryErr := harness.Binary()
	if err = errors.Join(err, binaryErr, os.WriteFile(file, text, 0o600)); err != nil {
		return err
	}
	if out, err := exec.Command(binary, "import", file, "-http", b.HTTP).CombinedOutput(); err != nil {
		return fmt.Errorf("polylog import: %w: %s", err, out)
	}
	return nil
}
