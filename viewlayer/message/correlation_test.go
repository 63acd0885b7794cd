package message_test

import (
	"strings"
	"testing"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// correlationOf returns the correlation-id that a consumer of 0-9-1 gets.
func correlationOf(t *testing.T, rec record.Record, exclusive bool) string {
	t.Helper()
	var d message.Delivered
	var p message.Properties
	if err := new(message.Converter).ToAMQP(rec, 0, message.Origin{Topic: "q", Exclusive: exclusive}, &d); err != nil {
		t.Fatal(err)
	}
	if err := p.Parse(d.Properties); err != nil {
		t.Fatal(err)
	}
	return string(p.CorrelationID)
}

func TestACorrelationIDOfAMQPComesBackUnchangedAndKafkaGetsItsBytes(t *testing.T) {
	for id, plain := range map[string]string{
		"urn:binary:_wA": "\xff\x00", "urn:binary:YWJj": "abc", "urn:binary:" + strings.Repeat("A", 244): strings.Repeat("\x00", 183),
		"\xff\x00": "", "urn:binary:": "", "urn:binary:_x": "", "urn:binary:_w==": "", "urn:binary:YW\nJj": "", "urn:binary:Y": "",
	} {
		properties, err := (&message.Properties{Flags: message.FlagCorrelationID, CorrelationID: []byte(id)}).AppendTo(nil)
		if err != nil {
			t.Fatal(err)
		}
		rec, _ := publish(t, &message.Converter{TextHeaders: true}, &message.Published{Properties: properties}, 0)
		want := plain
		if plain == "" {
			want = id
		}
		headers := rec.Headers()
		headers.Next()
		if headers.Next(); string(headers.Header().Value) != want {
			t.Errorf("%q is stored as %q, want %q", id, headers.Header().Value, want)
		}
		if a, b := correlationOf(t, rec, false), correlationOf(t, rec, true); a != id || b != id {
			t.Errorf("%q comes back as %q, and in an exclusive queue as %q", id, a, b)
		}
	}
}

func TestOnlyACallerGetsACorrelationIDThatIsNoText(t *testing.T) {
	for _, c := range []struct {
		id, exchange string
		replyTo      *string
		exclusive    bool
		want         string
	}{
		{"\xff", "", nil, true, "\xff"},
		{"\xff", "", nil, false, "urn:binary:_w"},
		{"\xff", "events", nil, true, "urn:binary:_w"},
		{"\xff", "", new("back"), true, "urn:binary:_w"},
		{"abc", "", nil, false, "abc"},
		{"abc", "", new("back"), false, "urn:binary:YWJj"},
	} {
		p := published10(t, encoded10(t, &amqp.Message{Properties: &amqp.MessageProperties{CorrelationID: []byte(c.id), ReplyTo: c.replyTo}}))
		p.Exchange = []byte(c.exchange)
		rec, _ := publish(t, &message.Converter{TextHeaders: true}, p, 0)
		if got := correlationOf(t, rec, c.exclusive); got != c.want {
			t.Errorf("%+v: 0-9-1 gets %q", c, got)
		}
		if got, _ := received10(t, rec, message.Origin{}).Properties.CorrelationID.([]byte); string(got) != c.id {
			t.Errorf("%+v: 1.0 gets %q", c, got)
		}
	}
}

func TestEachAddressOfAQueueIsItsNameAsAReplyTo(t *testing.T) {
	for _, address := range []string{"a/b", "/queues/a%2Fb", "/queue/a%2Fb", "/amq/queue/a%2Fb"} {
		var p message.Properties
		m := published10(t, encoded10(t, &amqp.Message{Properties: &amqp.MessageProperties{ReplyTo: &address}}))
		if err := p.Parse(m.Properties); err != nil || string(p.ReplyTo) != "a/b" {
			t.Errorf("%s becomes %q: %v", address, p.ReplyTo, err)
		}
	}
}
