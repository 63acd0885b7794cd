package server

import (
	"fmt"
	"net"
	"net/netip"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/protocols/stream"

	"github.com/polylog-broker/polylog/gateway/server/container"
)

func tcpAddr(text string) net.Addr { return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(text)) }

func TestKafkaClientsAreToldAnAddressThatTheyReach(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		configured, local string
		origin            container.Origin
		want              string
	}{
		{"", "10.0.0.1:9092", container.Elsewhere, "10.0.0.1 9092"},
		{"", "[::1]:1234", container.Self, "::1 1234"},
		{"", "172.17.0.2:9092", container.Neighbor, "172.17.0.2 9092"},
		{"", "172.17.0.2:9093", container.Host, "127.0.0.1 9093"},
		{"broker.example.org:19092", "172.17.0.2:9092", container.Host, "broker.example.org 19092"},
		{"[2001:db8::1]:9092", "10.0.0.1:9092", container.Elsewhere, "2001:db8::1 9092"},
	} {
		if host, port := advertise(c.configured, tcpAddr(c.local), c.origin); fmt.Sprint(host, " ", port) != c.want {
			t.Errorf("%+v: told %s %d", c, host, port)
		}
	}
}

func TestEachKafkaListenerHasItsOwnAddress(t *testing.T) {
	t.Parallel()
	b := launch(t, Options{Config: configure(t, settings{
		"kafka.listen":    "in://127.0.0.1:0,out://127.0.0.1:0,plain://127.0.0.1:0",
		"kafka.advertise": "out://out.invalid:2,in://in.invalid:1",
	})})
	at := b.Addresses()
	for name, want := range map[string]string{"kafka": "in.invalid:1", "kafka/out": "out.invalid:2", "kafka/plain": at["kafka/plain"]} {
		if at[name] == "" {
			t.Fatalf("%s is not among the addresses %v", name, at)
		}
		if got := firstBroker(t, kgo.SeedBrokers(at[name])); got != want {
			t.Errorf("%s answers %s, want %s", name, got, want)
		}
	}
	if code, text := b.get("/metrics"); code != 200 {
		t.Errorf("/metrics answers %d: %s", code, text)
	}
}

func TestSettingsWinOverTheGuess(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		set              settings
		guest, anonymous bool
	}{
		{settings{}, false, false},
		{settings{"container.guess": "true"}, true, true},
		{settings{"container.guess": "true", "proxy.from": "10.0.0.1"}, false, false},
		{settings{"container.guess": "true", "mqtt.anonymous": "local"}, true, false},
		{settings{"container.guess": "true", "users": "[{name: guest, password: guest}]"}, false, false},
	} {
		g := &Gateway{plan: newPlan(configure(t, c.set)), bridges: container.Bridges{netip.MustParsePrefix("172.17.0.2/16")}}
		guest, near := configure(t, c.set).Users[0], g.nearIf(g.plan.guess.guest)
		for remote, want := range map[string]bool{"127.0.0.1:1": true, "172.17.0.1:1": c.guest, "172.17.0.3:1": c.guest, "203.0.113.9:1": false} {
			if got := stream.IsLocal(tcpAddr(remote), near); got != want && guest.LoopbackOnly {
				t.Errorf("%v: guest is admitted from %s: %t", c.set, remote, got)
			}
		}
		if g.plan.guess.anonymous != c.anonymous {
			t.Errorf("%v: anonymous MQTT clients on the host are admitted: %t", c.set, !c.anonymous)
		}
	}
}
