package server

import (
	"errors"
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

func (b *broker) kafkaClient(listener string, options ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(b.Addresses()[listener]), kgo.RequestRetries(0))...)
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(cl.Close)
	return cl
}

// fromAfar is a connection that seems to come from another machine.
type fromAfar struct{ net.Conn }

func (fromAfar) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)} }

func TestTheFirstUserEndsAnonymousKafkaFromOtherMachines(t *testing.T) {
	t.Parallel()
	b := launch(t, Options{Config: configure(t, nil)})
	if !b.admitsAnonymousKafka(fromAfar{}) {
		t.Error("a new broker refuses them")
	}
	table := b.views.logins.Table()
	admin := kadm.NewClient(b.kafkaClient("kafka", kgo.SASL(plain.Auth{User: "guest", Pass: "guest"}.AsMechanism())))
	if _, err := admin.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: "ann", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "pw"}}); err != nil {
		t.Fatal(err)
	}
	if err := table.DeleteUser(t.Context(), "test", "ann"); err != nil || b.admitsAnonymousKafka(fromAfar{}) {
		t.Errorf("they are admitted once the user is gone: %v", err)
	}
}

// librdkafka crashes if the whole request is refused.
func TestAnybodyMayListSCRAMUsersUntilThereIsOne(t *testing.T) {
	t.Parallel()
	b := launch(t, Options{Config: configure(t, settings{"kafka.anonymous": "local"})})
	anonymous := kadm.NewClient(b.kafkaClient("kafka"))
	if users, err := anonymous.DescribeUserSCRAMs(t.Context()); err != nil || len(users) > 0 {
		t.Errorf("a new broker lists %v: %v", users, err)
	}
	if users, err := anonymous.DescribeUserSCRAMs(t.Context(), "ann"); err != nil || !errors.Is(users["ann"].Err, kerr.ResourceNotFound) {
		t.Errorf("a missing user is %v: %v", users, err)
	}
	admin := kadm.NewClient(b.kafkaClient("kafka", kgo.SASL(plain.Auth{User: "guest", Pass: "guest"}.AsMechanism())))
	if _, err := admin.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: "ann", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "pw"}}); err != nil {
		t.Fatal(err)
	}
	if users, err := anonymous.DescribeUserSCRAMs(t.Context()); err == nil || len(users) > 0 {
		t.Errorf("a client without a login sees %v: %v", users, err)
	}
}
