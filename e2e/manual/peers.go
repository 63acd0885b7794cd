package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
)

const managementLimit = 3 * time.Minute

// startPeer starts the real broker that a page moves in from. It returns the addresses that stand
// for those of the host "old". The caller closes a peer also if it comes with an error.
func startPeer(name string) (*harness.Peer, map[string]string, error) {
	switch name {
	case "kafka":
		p, err := harness.LaunchKafka()
		if err != nil {
			return nil, nil, err
		}
		return p, map[string]string{"old:9092": p.Address}, nil
	case "rabbitmq":
		port, err := unusualPort()
		if err != nil {
			return nil, nil, err
		}
		p, err := harness.LaunchRabbitMQ("management.tcp.ip = 127.0.0.1", "management.tcp.port = "+port,
			"default_user = admin", "default_pass = secret", "default_user_tags.administrator = true", "default_user_tags.impersonator = true")
		if err != nil {
			return nil, nil, err
		}
		api := "127.0.0.1:" + port
		return p, map[string]string{"old:5672": p.Address, "old:15672": api}, harness.Await(managementLimit, "RabbitMQ's API", func() error {
			return listsPlugins(api)
		})
	}
	return nil, nil, fmt.Errorf("a page can run beside kafka or rabbitmq, not %s", name)
}

// listsPlugins fails until RabbitMQ has its first statistics, which come well after AMQP is served.
func listsPlugins(api string) error {
	c := http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}
	res, err := c.Get("http://admin:secret@" + api + "/api/nodes")
	if err != nil {
		return err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err == nil && !bytes.Contains(text, []byte(`"enabled_plugins":["`)) {
		err = errors.New("it lists no plugins yet")
	}
	return err
}
