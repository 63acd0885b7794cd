package amqp

import (
	"fmt"
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// app is a channel with short forms of what tests of exchanges do. An error ends the test.
type app struct {
	*client.Channel
	t       testing.TB
	returns chan client.Return
	closes  chan *client.Error
}

// app opens a channel and declares queues.
func (b *broker) app(queues ...string) *app {
	ch := b.open()
	for _, name := range queues {
		declare(b.t, ch, name)
	}
	return &app{ch, b.t, ch.NotifyReturn(make(chan client.Return, 100)), ch.NotifyClose(make(chan *client.Error, 1))}
}

func (a *app) ok(err error) {
	a.t.Helper()
	if err != nil {
		a.t.Fatal(err)
	}
}

func (a *app) confirming() *app {
	a.ok(a.Confirm(false))
	return a
}

func (a *app) exchange(name, kind string, args client.Table) {
	a.t.Helper()
	a.ok(a.ExchangeDeclare(name, kind, true, false, false, false, args))
}

func (a *app) bind(exchange, queue, key string, args client.Table) {
	a.t.Helper()
	a.ok(a.QueueBind(queue, key, exchange, false, args))
}

func (a *app) passive(exchange string) error {
	return a.ExchangeDeclarePassive(exchange, "", false, false, false, false, nil)
}

// send publishes a mandatory message whose body is its key, waits for the confirm if there will be
// one, and reports whether the message was not returned by then.
func (a *app) send(exchange, key string, headers client.Table) (routed bool) {
	a.t.Helper()
	c, err := a.PublishWithDeferredConfirm(exchange, key, true, false, client.Publishing{Headers: headers, Body: []byte(key)})
	if a.ok(err); c != nil && !c.Wait() {
		a.t.Fatalf("the message with key %q was refused", key)
	}
	select {
	case r := <-a.returns:
		if r.ReplyCode != 312 || r.Exchange != exchange || string(r.Body) != key {
			a.t.Fatalf("returned as %+v", r)
		}
		return false
	default:
		return true
	}
}

// holds empties a queue and checks its bodies.
func (a *app) holds(queue string, want ...string) {
	a.t.Helper()
	var got []string
	for {
		d, ok, err := a.Get(queue, true)
		if a.ok(err); !ok {
			break
		}
		got = append(got, string(d.Body))
	}
	if fmt.Sprintf("%q", got) != fmt.Sprintf("%q", want) {
		a.t.Errorf("queue %s holds %q, want %q", queue, got, want)
	}
}

func (a *app) get(queue string) client.Delivery {
	a.t.Helper()
	d, ok, err := a.Get(queue, false)
	if a.ok(err); !ok {
		a.t.Fatalf("queue %s is empty", queue)
	}
	return d
}

// closedBy publishes a message and returns the error that closes the channel.
func (a *app) closedBy(exchange string, m client.Publishing) error {
	a.t.Helper()
	a.ok(a.Publish(exchange, "q", false, false, m))
	seed.Await(a.t, "the channel should be closed", a.IsClosed)
	return <-a.closes
}

func TestExchangeMethodsAnswerAsRabbitMQ(t *testing.T) {
	t.Parallel()
	b := newBroker(t)
	owner := b.app("q")
	owner.exchange("x", "direct", nil)
	owner.exchange("hash", "x-consistent-hash", nil)
	owner.bind("x", "q", "k", nil)
	owner.ok(owner.ExchangeDeclare("inner", "fanout", true, false, true, false, nil))
	_, err := owner.QueueDeclare("private", false, false, true, false, nil)
	owner.ok(err)

	type call = func(*app) error
	declare := func(name, kind string, args client.Table) call {
		return func(a *app) error { return a.ExchangeDeclare(name, kind, true, false, false, false, args) }
	}
	bind := func(exchange, queue, key string, args client.Table) call {
		return func(a *app) error { return a.QueueBind(queue, key, exchange, false, args) }
	}
	for name, c := range map[string]struct {
		code wire.Code // 0: no error
		do   call
	}{
		"declare again":              {0, declare("x", "direct", nil)},
		"argument without effect":    {0, declare("x", "direct", client.Table{"note": 1})},
		"other type":                 {406, declare("x", "topic", nil)},
		"other alternate":            {406, declare("x", "direct", client.Table{"alternate-exchange": "y"})},
		"other durability":           {406, func(a *app) error { return a.ExchangeDeclare("x", "direct", false, false, false, false, nil) }},
		"other auto-delete":          {406, func(a *app) error { return a.ExchangeDeclare("x", "direct", true, true, false, false, nil) }},
		"other internal":             {406, declare("inner", "fanout", nil)},
		"unknown type":               {406, declare("y", "sideways", nil)},
		"alternate is no text":       {406, declare("y", "direct", client.Table{"alternate-exchange": 1})},
		"unknown hash property":      {406, declare("y", "x-consistent-hash", client.Table{"hash-property": "colour"})},
		"hash property and header":   {406, declare("y", "x-consistent-hash", client.Table{"hash-property": "timestamp", "hash-header": "h"})},
		"reserved name":              {403, declare("amq.mine", "direct", nil)},
		"predeclared":                {0, declare("amq.match", "headers", nil)},
		"predeclared, other type":    {406, declare("amq.topic", "direct", nil)},
		"passive":                    {0, func(a *app) error { return a.passive("amq.fanout") }},
		"passive, unknown":           {404, func(a *app) error { return a.passive("none") }},
		"passive, default":           {403, func(a *app) error { return a.passive("") }},
		"delete unknown":             {0, func(a *app) error { return a.ExchangeDelete("none", true, false) }},
		"delete if unused":           {406, func(a *app) error { return a.ExchangeDelete("x", true, false) }},
		"delete predeclared":         {403, func(a *app) error { return a.ExchangeDelete("amq.direct", false, false) }},
		"bind unknown exchange":      {404, bind("none", "q", "", nil)},
		"bind unknown queue":         {404, bind("x", "none", "", nil)},
		"bind no queue":              {404, bind("x", "", "", nil)},
		"bind exclusive queue":       {405, bind("x", "private", "", nil)},
		"bind unknown destination":   {404, func(a *app) error { return a.ExchangeBind("none", "", "x", false, nil) }},
		"unknown x-match":            {406, bind("amq.headers", "q", "", client.Table{"x-match": "some"})},
		"x-match is no text":         {406, bind("amq.headers", "q", "", client.Table{"x-match": true})},
		"weight is no number":        {406, bind("hash", "q", "heavy", nil)},
		"weight is zero":             {406, bind("hash", "q", "0", nil)},
		"unbind unknown binding":     {0, func(a *app) error { return a.QueueUnbind("q", "other", "x", nil) }},
		"unbind unknown queue":       {0, func(a *app) error { return a.QueueUnbind("none", "", "x", nil) }},
		"unbind unknown exchanges":   {0, func(a *app) error { return a.ExchangeUnbind("none", "", "none", false, nil) }},
		"publish to internal":        {403, func(a *app) error { return a.closedBy("inner", client.Publishing{}) }},
		"publish with CC as no list": {406, func(a *app) error { return a.closedBy("x", client.Publishing{Headers: client.Table{"CC": "k"}}) }},
	} {
		t.Run(name, func(t *testing.T) {
			if err := c.do(b.app()); c.code != 0 {
				refusedWith(t, err, c.code)
			} else if err != nil {
				t.Fatal(err)
			}
		})
	}
}

// A short string cannot have 256 bytes. A client that does not check sends the length 0.
func TestRoutingKeyOf256BytesIsASyntaxError(t *testing.T) {
	t.Parallel()
	r := newBroker(t).login()
	r.channel(1)
	publish := "\x00\x3c\x00\x28\x00\x00\x09amq.topic\x00" + strings.Repeat("k", 256) + "\x00"
	r.write(append([]byte{1, 0, 1, 0, 0, byte(len(publish) >> 8), byte(len(publish))}, publish+"\xce"...))
	r.closed(wire.SyntaxErrorCode)
}

func TestAutoDeleteExchangeGoesWithItsLastBinding(t *testing.T) {
	t.Parallel()
	b := newBroker(t)
	a := b.app("q", "r")
	for _, name := range []string{"outer", "inner"} {
		a.ok(a.ExchangeDeclare(name, "fanout", true, true, false, true, nil))
	}
	a.ok(a.QueueUnbind("q", "", "inner", nil))
	a.ok(a.ExchangeBind("inner", "", "outer", true, nil))
	a.bind("inner", "q", "", nil)
	a.bind("inner", "r", "", nil)
	a.ok(a.QueueUnbind("q", "", "inner", nil))
	a.ok(a.passive("inner"))
	_, err := a.QueueDelete("r", false, false, false)
	a.ok(err)
	refusedWith(t, b.app().passive("inner"), wire.NotFound)
	refusedWith(t, b.app().passive("outer"), wire.NotFound)
}

func TestBindingsGoWithTheirQueueOrExchange(t *testing.T) {
	t.Parallel()
	a := newBroker(t).app("q", "r").confirming()
	a.exchange("x", "fanout", nil)
	a.bind("x", "q", "", nil)
	a.bind("amq.fanout", "r", "", nil)
	a.ok(a.ExchangeDelete("x", false, false))
	_, err := a.QueueDelete("r", false, false, false)
	a.ok(err)
	a.exchange("x", "fanout", nil)
	declare(t, a.Channel, "r")
	if a.send("x", "", nil) || a.send("amq.fanout", "", nil) {
		t.Error("an old binding is in effect")
	}
}

func TestDurableExchangesAndBindingsSurviveAPowerCut(t *testing.T) {
	t.Parallel()
	b := newBroker(t)
	a := b.app("q")
	a.exchange("durable", "topic", nil)
	a.ok(a.ExchangeDeclare("transient", "fanout", false, false, false, false, nil))
	_, err := a.QueueDeclare("brief", false, false, false, false, nil)
	a.ok(err)
	a.bind("durable", "brief", "#", nil)
	a.bind("transient", "q", "", nil)
	a.bind("durable", "q", "a.*", nil)

	a = b.afterPowerCut().app().confirming()
	if !a.send("durable", "a.b", nil) || a.send("durable", "b", nil) {
		t.Error("only the durable queue should be bound")
	}
	a.holds("q", "a.b")
	refusedWith(t, a.passive("transient"), wire.NotFound)
}
