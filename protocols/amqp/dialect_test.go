package amqp

import (
	"errors"
	"strings"
	"testing"
	"unicode/utf8"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

func TestHeaderOfAMQP09IsTaken(t *testing.T) {
	t.Parallel()
	r := newBroker(t).connect()
	r.write([]byte("AMQP\x01\x01\x00\x09"))
	if m := expect[wire.ConnectionStart](r, 0); m.VersionMajor != 0 || m.VersionMinor != 9 {
		t.Errorf("version %d-%d", m.VersionMajor, m.VersionMinor)
	}
}

func TestTextOfAnErrorIsUTF8(t *testing.T) {
	t.Parallel()
	b := newBroker(t)
	long := strings.Repeat("😍", 62)
	for _, name := range []string{long, "a" + long, "aa" + long, "aaa" + long, "😍\xff"} {
		_, err := b.open().QueueDeclarePassive(name, true, false, false, false, nil)
		refusedWith(t, err, wire.NotFound)
		var e *client.Error
		if !errors.As(err, &e) || !utf8.ValidString(e.Reason) || !strings.Contains(e.Reason, "😍") {
			t.Errorf("queue %q: %v", name, err)
		}
	}
}
