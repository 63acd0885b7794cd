package amqp

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/gateway/auth"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// guardedBroker is a broker with a table of permissions, the queue "q" and the topic exchange "x".
type guardedBroker struct {
	*broker
	table *access.Table
}

func newGuardedBroker(t *testing.T) guardedBroker {
	var logins access.Logins
	b := newBroker(t, func(o *Options) { logins = o.Logins })
	g, ch := guardedBroker{b, logins.Table()}, b.open()
	declare(t, ch, "q")
	g.succeed(nil, ch.ExchangeDeclare("x", "topic", true, false, false, false, nil))
	return g
}

func (b guardedBroker) succeed(_ any, err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

// permit sets the permission of a user, whose password is "sesame".
func (b guardedBroker) permit(user, configure, write, read string, tags ...string) {
	b.t.Helper()
	password, _ := auth.ParseHash("AQL+/2N6UtS+xcKvleOP97AILKEuF+0aqSFiyFMiGNYx0sNn", "")
	b.succeed(b.table.SetUser(b.t.Context(), "test", user, func(u *access.User, _ bool) error {
		password.Set(u)
		u.Tags = tags
		return nil
	}))
	b.succeed(b.table.SetPermission(b.t.Context(), "test", access.Permission{User: user, Vhost: "/", Configure: configure, Write: write, Read: read}))
}

func (b guardedBroker) dialAs(user string) *client.Connection {
	b.t.Helper()
	c, err := client.Dial(fmt.Sprintf("amqp://%s:sesame@%s/", user, b.addr))
	b.succeed(nil, err)
	b.t.Cleanup(func() { c.Close() })
	return c
}

// try runs an operation on a new channel, and returns its error or the one that closed the channel.
func (b guardedBroker) try(c *client.Connection, operation func(*client.Channel) error) error {
	ch, err := c.Channel()
	b.succeed(nil, err)
	closed := ch.NotifyClose(make(chan *client.Error, 1))
	err = operation(ch)
	// A request that crosses the channel's close can leave the client after its close-ok, which ends
	// the connection. The answers on another channel show that the close has been handled.
	other, otherErr := c.Channel()
	b.succeed(nil, otherErr)
	b.succeed(nil, other.Close())
	if cmp.Or(err, ch.Qos(0, 0, false)) != nil {
		return <-closed
	}
	return ch.Close()
}

func second[T any](_ T, err error) error { return err }

func publishing(exchange, key string, headers client.Table) func(*client.Channel) error {
	return func(ch *client.Channel) error {
		return ch.Publish(exchange, key, false, false, client.Publishing{Headers: headers})
	}
}

func declaring(name string, arguments client.Table) func(*client.Channel) error {
	return func(ch *client.Channel) error {
		return second(ch.QueueDeclare(name, true, false, false, false, arguments))
	}
}

// checkedOperations hold the least expressions that each operation needs, in an order that works.
var checkedOperations = []struct {
	method wire.MethodID
	needs  [3][]string // names for configure, write and read
	run    func(*client.Channel) error
}{
	{wire.ExchangeDeclareID, [3][]string{{"y"}, {"x"}, {"y"}}, func(ch *client.Channel) error {
		return ch.ExchangeDeclare("y", "direct", true, false, false, false, client.Table{"alternate-exchange": "x"})
	}},
	{wire.ExchangeBindID, [3][]string{nil, {"y"}, {"x"}}, func(ch *client.Channel) error { return ch.ExchangeBind("y", "k", "x", false, nil) }},
	{wire.ExchangeUnbindID, [3][]string{nil, {"y"}, {"x"}}, func(ch *client.Channel) error { return ch.ExchangeUnbind("y", "k", "x", false, nil) }},
	{wire.ExchangeDeleteID, [3][]string{{"y"}}, func(ch *client.Channel) error { return ch.ExchangeDelete("y", false, false) }},
	{wire.QueueDeclareID, [3][]string{{"plain"}}, declaring("plain", nil)},
	{wire.QueueDeclareID, [3][]string{{"a"}, {"x"}, {"a"}}, declaring("a", client.Table{"x-dead-letter-exchange": "x"})},
	{wire.QueueDeclareID, [3][]string{{"b"}, {"amq.default"}, {"b"}}, declaring("b", client.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"})},
	{wire.QueueBindID, [3][]string{nil, {"q"}, {"x"}}, func(ch *client.Channel) error { return ch.QueueBind("q", "k", "x", false, nil) }},
	{wire.QueueUnbindID, [3][]string{nil, {"q"}, {"x"}}, func(ch *client.Channel) error { return ch.QueueUnbind("q", "k", "x", nil) }},
	{wire.BasicPublishID, [3][]string{nil, {"x"}}, publishing("x", "k", nil)},
	{wire.BasicPublishID, [3][]string{nil, {"amq.default"}}, publishing("", "q", nil)},
	{wire.BasicGetID, [3][]string{nil, nil, {"q"}}, func(ch *client.Channel) error { _, _, err := ch.Get("q", true); return err }},
	{wire.BasicConsumeID, [3][]string{nil, nil, {"q"}}, func(ch *client.Channel) error { return second(ch.Consume("q", "", false, false, false, false, nil)) }},
	{wire.QueuePurgeID, [3][]string{nil, nil, {"q"}}, func(ch *client.Channel) error { return second(ch.QueuePurge("q", false)) }},
	{wire.QueueDeleteID, [3][]string{{"q"}}, func(ch *client.Channel) error { return second(ch.QueueDelete("q", false, false, false)) }},
}

// uncheckedMethods name no resource: they act on what an allowed method has given to the channel.
var uncheckedMethods = []wire.MethodID{
	wire.BasicQosID, wire.BasicCancelID, wire.BasicAckID, wire.BasicNackID, wire.BasicRejectID, wire.BasicRecoverID, wire.BasicRecoverAsyncID,
	wire.AccessRequestID, wire.ConfirmSelectID, wire.TxSelectID, wire.TxCommitID, wire.TxRollbackID,
	wire.BasicDeliverID, wire.BasicReturnID, wire.BasicGetEmptyID, // only a broker sends these, like all answers
}

func TestEveryMethodIsCheckedOrKnownToNeedNoRight(t *testing.T) {
	t.Parallel()
	known := slices.Clone(uncheckedMethods)
	for _, o := range checkedOperations {
		known = append(known, o.method)
	}
	for class := wire.MethodID(wire.ClassChannel + 1); class < 256; class++ {
		for method := range wire.MethodID(256) {
			id := class<<16 | method
			if wire.New(id) != nil && !slices.Contains(known, id) && !strings.HasSuffix(id.String(), "-ok") {
				t.Errorf("%v is neither checked nor known to need no right", id)
			}
		}
	}
}

func TestEachOperationNeedsExactlyItsRights(t *testing.T) {
	t.Parallel()
	b := newGuardedBroker(t)
	b.permit("app", "", "", "")
	c := b.dialAs("app")
	for _, o := range checkedOperations {
		var least [3]string
		for i, names := range o.needs {
			if names == nil {
				continue
			}
			least[i] = "^" + names[0] + "$"
			most := [3]string{".*", ".*", ".*"}
			most[i] = "^(?!" + names[0] + "$)"
			b.permit("app", most[0], most[1], most[2])
			t.Logf("%v with %q", o.method, most)
			refusedWith(t, b.try(c, o.run), wire.AccessRefused)
		}
		if b.permit("app", least[0], least[1], least[2]); b.try(c, o.run) != nil {
			t.Errorf("%v is refused with %q", o.method, least)
		}
	}
}

func TestKeyRulesAndDeniesCoverCCAndBCC(t *testing.T) {
	t.Parallel()
	b := newGuardedBroker(t)
	b.permit("app", ".*", ".*", ".*")
	b.succeed(b.table.SetTopicPermission(t.Context(), "test", access.TopicPermission{User: "app", Vhost: "/", Exchange: "x", Write: "^own", Read: "^own"}))
	b.succeed(nil, b.table.AddACLs(t.Context(), "test", []access.ACL{
		{Vhost: "/", Principal: "app", Host: "*", Kind: access.KindTopic, Name: "q", Operation: access.OperationWrite, Deny: true},
	}))
	c := b.dialAs("app")
	b.succeed(nil, b.try(c, declaring("own", nil)))
	for _, exchange := range []string{"", "x"} {
		b.succeed(nil, b.try(c, publishing(exchange, "own", nil)))
		refusedWith(t, b.try(c, publishing(exchange, "q", nil)), wire.AccessRefused)
		for _, header := range []string{"CC", "BCC"} {
			refusedWith(t, b.try(c, publishing(exchange, "own", client.Table{header: []any{"q"}})), wire.AccessRefused)
		}
	}
	refusedWith(t, b.try(c, func(ch *client.Channel) error { return ch.QueueBind("own", "#", "x", false, nil) }), wire.AccessRefused)
	refusedWith(t, b.try(c, declaring("d", client.Table{"x-dead-letter-exchange": ""})), wire.AccessRefused)
	b.ready("q", 0)
}

func TestKeyRulesHoldOnAnExchangeThatWasNeverBound(t *testing.T) {
	t.Parallel()
	b := newGuardedBroker(t)
	b.permit("app", ".*", ".*", ".*")
	for _, exchange := range []string{"amq.topic", "amq.rabbitmq.trace", "amq.direct"} {
		rule := access.TopicPermission{User: "app", Vhost: "/", Exchange: exchange, Write: "^own", Read: "^own"}
		b.succeed(b.table.SetTopicPermission(t.Context(), "test", rule))
	}
	c := b.dialAs("app")
	binding := func(exchange, key string) func(*client.Channel) error {
		return func(ch *client.Channel) error { return ch.QueueBind("q", key, exchange, false, nil) }
	}
	refusedWith(t, b.try(c, publishing("amq.topic", "locks.door", nil)), wire.AccessRefused)
	refusedWith(t, b.try(c, binding("amq.topic", "#")), wire.AccessRefused)
	refusedWith(t, b.try(c, binding("amq.rabbitmq.trace", "#")), wire.AccessRefused)
	b.succeed(nil, b.try(c, publishing("amq.topic", "own.door", nil)))
	b.succeed(nil, b.try(c, binding("amq.topic", "own.#")))
	b.succeed(nil, b.try(c, publishing("amq.direct", "locks.door", nil))) // it is no topic exchange
}

func TestAReaderNeitherDeletesAQueueNorLocksOthersOut(t *testing.T) {
	t.Parallel()
	b := newGuardedBroker(t)
	b.permit("reader", "", "", "")
	b.succeed(nil, b.table.AddACLs(t.Context(), "test", []access.ACL{
		{Vhost: "/", Principal: "reader", Host: "*", Kind: access.KindTopic, Name: "*", Operation: access.OperationRead},
	}))
	ch, c := b.open(), b.dialAs("reader")
	b.succeed(ch.QueueDeclare("kept", true, false, false, false, client.Table{"x-ack-policy": "retain"}))
	b.succeed(ch.QueueDeclare("fleeting", true, true, false, false, client.Table{"x-ack-policy": "retain"}))
	b.succeed(ch.QueueDeclare("stream", true, false, false, false, client.Table{"x-queue-type": "stream"}))
	reading := func(name string, exclusive bool) func(*client.Channel) error {
		return func(ch *client.Channel) error {
			b.succeed(nil, ch.Qos(1, 0, false))
			return second(ch.Consume(name, "", false, exclusive, false, false, client.Table{"x-stream-offset": "first"}))
		}
	}
	b.succeed(nil, b.try(c, reading("kept", false)))
	b.succeed(nil, b.try(c, reading("stream", true))) // a stream ignores the flag
	refusedWith(t, b.try(c, reading("kept", true)), wire.AccessRefused)
	refusedWith(t, b.try(c, reading("fleeting", false)), wire.AccessRefused)
	b.ready("fleeting", 0)
}

func TestOnlyAnImpersonatorSendsAsAnother(t *testing.T) {
	t.Parallel()
	b := newGuardedBroker(t)
	b.permit("app", "", ".*", "", access.TagAdministrator)
	c, send := b.dialAs("app"), func(ch *client.Channel) error {
		return ch.Publish("", "q", false, false, client.Publishing{UserId: "guest"})
	}
	refusedWith(t, b.try(c, send), wire.PreconditionFailed)
	b.permit("app", "", ".*", "", access.TagImpersonator)
	b.succeed(nil, b.try(c, send))
}

func TestARightThatIsTakenAwayEndsWhatReliedOnIt(t *testing.T) {
	t.Parallel()
	b := newGuardedBroker(t)
	b.permit("app", "", ".*", ".*")
	c := b.dialAs("app")
	ch, err := c.Channel()
	b.succeed(nil, err)
	cancelled, closed := ch.NotifyCancel(make(chan string, 1)), c.NotifyClose(make(chan *client.Error, 1))
	b.succeed(ch.Consume("q", "mine", true, false, false, false, nil))
	b.succeed(nil, ch.Tx())
	put(t, ch, "q", "uncommitted")
	b.succeed(nil, ch.Qos(0, 0, false))

	b.permit("app", "", "", "")
	put(t, b.open(), "q", "later")
	seed.Await(t, "the consumer is cancelled", func() bool { return len(cancelled) > 0 })
	refusedWith(t, ch.TxCommit(), wire.AccessRefused)
	b.ready("q", 1)

	b.succeed(nil, b.table.DeleteUser(t.Context(), "test", "app"))
	seed.Await(t, "the connection is closed", func() bool { return len(closed) > 0 })
	refusedWith(t, <-closed, wire.ConnectionForced)
}
