package stomp

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
)

func TestASenderWithoutHeartbeatsGivesItsBuffersBack(t *testing.T) {
	single(t, func(t *testing.T, n *node) {
		spare := func() int64 { return n.o.Store.Memory().Stats().Used[budget.Spare] }
		c, body := n.connect(), strings.Repeat("x", 500<<10)
		c.write("SEND destination:q receipt:1;" + body)
		c.expect("RECEIPT 1")
		time.Sleep(time.Second)
		busy := spare()
		time.Sleep(3 * amqpconn.RestEvery)
		if freed := busy - spare(); freed < int64(len(body)) {
			t.Errorf("%d of %d spare bytes were given back", freed, busy)
		}
	})
}

func TestAClientThatReadsNothingLeavesNoEndedSubscriptionsBehind(t *testing.T) {
	single(t, func(t *testing.T, n *node) {
		c, large := n.connect(), "SEND destination:s x-queue-type:stream;"+strings.Repeat("x", 64<<10)
		c.write(large, "SUBSCRIBE id:full destination:/amq/queue/s x-stream-offset:first")
		starved := reflect.ValueOf(&c.served.Conn).Elem().FieldByName("starved").Len
		c.write("SUBSCRIBE id:0 destination:/amq/queue/s x-stream-offset:first")
		with := starved()
		c.write("UNSUBSCRIBE id:0")
		if without := starved(); without != with-1 {
			t.Errorf("%d subscriptions wait for the writer, and %d after one has ended", with, without)
		}
	})
}
