package bench

import (
	"fmt"
	"net"
	"net/url"
	"strings"

	"github.com/polylog-broker/polylog/internal/printable"
)

func nodesIn(list string) (all []string) {
	for n := range strings.SplitSeq(list, ",") {
		all = append(all, strings.TrimSpace(n))
	}
	return all
}

// producersNode and consumersNode choose which of n nodes a client connects to. The assignment is
// round-robin, with the consumers shifted by one, so that messages cross between nodes.
func producersNode(index, n int) int { return index % n }
func consumersNode(index, n int) int { return (index + 1) % n }

type amqpNode struct {
	address, user, password, vhost string
	secure                         bool
}

var amqpPorts = map[string]string{"amqp": "5672", "amqps": "5671"}

func parseAMQPNode(text string) (n amqpNode, err error) {
	u, err := url.Parse(text)
	if err != nil || amqpPorts[u.Scheme] == "" || u.Hostname() == "" {
		return n, fmt.Errorf("%q is not of the form amqp://user:password@host:port/vhost", printable.URL(text))
	}
	port := u.Port()
	if port == "" {
		port = amqpPorts[u.Scheme]
	}
	n = amqpNode{address: net.JoinHostPort(u.Hostname(), port), user: "guest", password: "guest", vhost: "/", secure: u.Scheme == "amqps"}
	if u.User != nil {
		n.user = u.User.Username()
		n.password, _ = u.User.Password()
	}
	if path := strings.TrimPrefix(u.EscapedPath(), "/"); path != "" {
		if n.vhost, err = url.PathUnescape(path); err != nil {
			return n, err
		}
	}
	return n, nil
}
