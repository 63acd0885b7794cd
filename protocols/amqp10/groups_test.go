package amqp10

import (
	"fmt"
	"testing"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

func inGroup(group string) *amqp.Message {
	m := amqp.NewMessage([]byte(group))
	m.Properties = &amqp.MessageProperties{GroupID: &group}
	return m
}

func TestAHashExchangeKeepsAGroupInOneQueue(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	var arguments message.TableBuilder
	arguments.Text("hash-header", message.HeaderRecordKey)
	table, err := arguments.Table()
	b.check(err)
	b.check(b.router.Declare(b.ctx, exchange.Declaration{Namespace: "/", Name: "groups", Type: "x-consistent-hash", Arguments: table}))
	for _, name := range []string{"a", "b"} {
		b.declare(name, nil)
		b.bind("groups", "1", name)
	}
	l := b.sender(b.session(), "/exchanges/groups")
	for i := range 64 {
		for range 3 {
			b.check(l.Send(b.ctx, inGroup(fmt.Sprint(i)), nil))
		}
		if b.count("a")%3 != 0 {
			t.Fatalf("group %d is split", i)
		}
	}
	if b.count("a") == 0 || b.count("b") == 0 {
		t.Error("one queue has all groups")
	}
}

func TestSplitGroupsAreLoggedOnce(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		consumers    int
		singleActive bool
		group        string
		warnings     int64
	}{
		"competing":     {2, false, "ann", 1},
		"no group":      {2, false, "", 0},
		"one consumer":  {1, false, "ann", 0},
		"single active": {2, true, "ann", 0},
	} {
		b := startBroker(t)
		b.declare("q", map[string]any{"x-single-active-consumer": c.singleActive})
		s := b.session()
		r := b.receiverOn(s, "q", amqp.ReceiverOptions{Credit: 5})
		if c.consumers > 1 {
			b.receiverOn(s, "q", amqp.ReceiverOptions{Credit: -1})
		}
		l := b.sender(s, "q")
		for range 3 {
			b.check(l.Send(b.ctx, inGroup(c.group), nil))
			b.expectBody(r, c.group)
		}
		if n := b.groupWarnings.Load(); n != c.warnings {
			t.Errorf("%s: %d warnings, want %d", name, n, c.warnings)
		}
	}
}
