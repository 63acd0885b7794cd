package main

import (
	"fmt"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// startPeer starts the real broker that a page moves in from. It returns the addresses that stand
// for those of the host "old".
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
		return p, map[string]string{"old:5672": p.Address, "old:15672": "127.0.0.1:" + port}, nil
	}
	return nil, nil, fmt.Errorf("a page can run beside kafka or rabbitmq, not %s", name)
}
