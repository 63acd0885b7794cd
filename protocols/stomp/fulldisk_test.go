package stomp

import (
	"strings"
	"testing"
	"time"
)

// wholeSegment is a SEND that needs a new file, for which a full disk has no room.
var wholeSegment = "SEND destination:other receipt:large;" + strings.Repeat("x", segmentBytes)

func TestAFullDiskHoldsAReceiptBack(t *testing.T) {
	single(t, func(t *testing.T, n *node) {
		c := n.connect()
		c.write("SEND destination:other receipt:small")
		c.expect("RECEIPT small")
		n.disk.SetCapacity(n.disk.Used())
		c.write(wholeSegment)
		time.Sleep(time.Minute)
		if got := n.Stats().Confirmed; got != 1 {
			t.Errorf("%d messages have their receipts", got)
		}
		n.heal()
		c.expect("RECEIPT large")
	})
}

func TestAConnectionThatEndsOnAFullDiskGivesItsMessagesBack(t *testing.T) {
	for name, end := range map[string]func(*node, *peer){
		"the client leaves": func(_ *node, c *peer) { c.sock.Close() },
		"an operator closes it": func(n *node, _ *peer) {
			for _, listed := range n.o.Clients.Clients() {
				listed.Close("it hangs")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			single(t, func(t *testing.T, n *node) {
				c := n.connect("heart-beat:0,1000")
				c.write("SEND destination:other", "SEND destination:q", "SUBSCRIBE destination:q ack:client")
				c.expect("MESSAGE")
				n.disk.SetCapacity(n.disk.Used())
				c.write(wholeSegment, "WRONG")
				end(n, c)
				time.Sleep(time.Minute)
				if got := n.ready("q"); got != 1 {
					t.Errorf("%d messages are back", got)
				}
			})
		})
	}
}
