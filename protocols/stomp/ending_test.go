package stomp

import (
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/logstore/logging"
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

func TestADroppedSocketIsLoggedIfMessagesGoBack(t *testing.T) {
	const subscribe = "SUBSCRIBE id:s destination:q ack:client"
	for name, test := range map[string]struct {
		frames   []string // ID stands for the id of the message
		isLogged bool
	}{
		"held":                    {[]string{subscribe}, true},
		"held after unsubscribe":  {[]string{subscribe, "UNSUBSCRIBE id:s"}, true},
		"held by a transaction":   {[]string{subscribe, "BEGIN transaction:t", "ACK transaction:t id:ID"}, true},
		"acknowledged":            {[]string{subscribe, "ACK id:ID"}, false},
		"without acknowledgement": {[]string{"SUBSCRIBE id:s destination:q"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			single(t, func(t *testing.T, n *node) {
				var log strings.Builder
				n.log = logging.To(slog.New(slog.NewTextHandler(&log, nil)))
				c := n.connect()
				c.write("SEND destination:q", test.frames[0])
				c.expect("MESSAGE")
				for _, f := range test.frames[1:] {
					c.write(strings.Replace(f, "id:ID", "id:"+string(c.served.appendMessageID(nil, 1, 1)), 1))
				}
				go io.Copy(io.Discard, c.sock) // so that no write is pending, which would fail first
				synctest.Wait()
				must(t, c.sock.Close())
				synctest.Wait()
				if strings.Contains(log.String(), "lost: EOF") != test.isLogged {
					t.Errorf("the log is %q", log.String())
				}
			})
		})
	}
}
