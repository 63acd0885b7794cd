package amqp10

import (
	"slices"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// openAs opens a connection, and returns the broker's open and its refusal, if any. go-amqp has no
// capabilities of connections; the suite jms tests them with Qpid JMS.
func (b *broker) openAs(user string, open wire.Open) (p *peer, answer *wire.Open, refusal *wire.Error) {
	b.t.Helper()
	p = b.loginAs(user)
	p.raw([]byte(wire.HeaderAMQP))
	p.header(wire.HeaderAMQP)
	open.MaxFrameSize = wire.MinMaxFrameSize
	p.send(&open)
	answer = expect[*wire.Open](p)
	if refuses, _ := answer.Properties.Get("amqp:connection-establishment-failed").Bool(); refuses {
		refusal = expect[*wire.Close](p).Error
		p.sock.Close()
	}
	return p, answer, refusal
}

func soleOpen(id string) wire.Open {
	return wire.Open{ContainerID: id, Desired: []string{capabilitySole}}
}

func TestAClientIDServesOneConnectionOfAUserInAVhost(t *testing.T) {
	t.Parallel()
	b := startBroker(t, func(o *Options) { o.Limits.Heartbeat = time.Hour })
	b.tune(func() { b.server.soleIdle = time.Minute })
	b.permit("ann", "", "", "")
	b.permit("bob", "", "", "")
	_, err := b.table.SetVhost(b.ctx, "test", access.Vhost{Name: "other"})
	b.check(err)
	_, err = b.table.SetPermission(b.ctx, "test", access.Permission{User: "ann", Vhost: "other"})
	b.check(err)
	admit := func(user string, open wire.Open, isSole bool) *peer {
		t.Helper()
		p, answer, refusal := b.openAs(user, open)
		if refusal != nil || slices.Contains(answer.Offered, capabilitySole) != isSole || (answer.IdleTimeout == 60_000) != isSole {
			t.Fatalf("%s with %+v has got %+v, %v", user, open, answer, refusal)
		}
		return p
	}
	holder := admit("ann", soleOpen("shop"), true)
	for range 2 { // a refusal does not free the id
		_, _, refusal := b.openAs("ann", soleOpen("shop"))
		holder.reported(refusal, wire.InvalidField)
		if field, _ := refusal.Info.Get("invalid-field").Text(); string(field) != "container-id" {
			t.Errorf("the invalid field is %q", field)
		}
	}
	elsewhere := soleOpen("shop")
	elsewhere.Hostname = "vhost:other"
	admit("ann", elsewhere, true)
	admit("bob", soleOpen("shop"), true)
	admit("ann", wire.Open{ContainerID: "shop"}, false)
	admit("ann", soleOpen("ID:drawn:1"), false)
	admit("ann", soleOpen("ID:drawn:1"), false)

	holder.send(&wire.Close{})
	expect[*wire.Close](holder)
	admit("ann", soleOpen("shop"), true).sock.Close()
	seed.Await(t, "the id of a lost connection is free", func() bool { return !b.clients.ContestID("ann", "/", "shop") })
}

func TestASilentConnectionGivesItsClientIDToANewOne(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.tune(func() { b.server.soleIdle = 20 * time.Millisecond })
	b.permit("ann", "", "", "")
	silent, _, _ := b.openAs("ann", soleOpen("shop"))
	seed.Await(t, "the new connection is admitted", func() bool {
		_, _, refusal := b.openAs("ann", soleOpen("shop"))
		return refusal == nil
	})
	silent.reported(expect[*wire.Close](silent).Error, wire.ConnectionForced)
}
