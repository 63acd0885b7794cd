package stomp

import (
	"io"
	"strings"
	"testing"
)

func TestAnERRORClosesTheConnectionAlsoWithoutAMajority(t *testing.T) {
	lagging(t, func(t *testing.T, _, n *node) {
		c := n.connect()
		c.write("SEND destination:q", "SUBSCRIBE destination:q ack:client")
		c.expect("MESSAGE")
		n.order.Cut()
		c.write("SEND destination:q receipt:1")
		c.expect("ERROR 1")
		_, err := io.ReadAll(c.sock)
		must(t, err)
	})
}

func TestACommitThatWaitsForAMajorityClosesTheConnection(t *testing.T) {
	lagging(t, func(t *testing.T, _, n *node) {
		c := n.connect()
		c.write("SEND destination:q", "SUBSCRIBE destination:q ack:client", "BEGIN transaction:t")
		c.expect("MESSAGE")
		c.write("ACK transaction:t id:" + string(c.served.appendMessageID(nil, 1, 1)))
		n.order.Hold()
		c.write("COMMIT transaction:t receipt:1")
		n.order.Cut()
		rest, err := io.ReadAll(c.sock)
		if err != nil || strings.TrimSpace(string(rest)) != "" {
			t.Errorf("got %q, %v; want only the end", rest, err)
		}
	})
}
