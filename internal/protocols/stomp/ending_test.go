package stomp

import (
	"io"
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
