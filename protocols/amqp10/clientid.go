package amqp10

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/logstore/timing"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// JMS gives a client id to one connection at a time. Its clients ask for that with a capability
// (AMQP Enforcing Connection Uniqueness 1.0), and the registry of clients keeps the ids.
const (
	capabilitySole = "sole-connection-for-container"
	// propertySolePolicy is 0 to refuse the new connection, which is the only policy that is served.
	propertySolePolicy = "sole-connection-enforcement-policy"
	// drawnIDPrefix begins the id that a JMS library draws if the application sets none.
	drawnIDPrefix = "ID:"

	// soleIdle is the idle timeout that a client with such an id is told, so that it sends often.
	// After twice that silence it gives way to a new connection, which is probably its own.
	soleIdle = 5 * time.Second
)

// claimID notes the id that the registry is to keep for the connection, if the client asks for
// that. A drawn id is unique anyway, and could only lock its own client out.
func (c *connection) claimID(open *wire.Open) {
	policy, _ := open.Properties.Get(propertySolePolicy).Uint()
	if slices.Contains(open.Desired, capabilitySole) && policy == 0 && !strings.HasPrefix(open.ContainerID, drawnIDPrefix) {
		c.Listed.SoleID, c.Listed.IsSilent = c.sender.Client, c.isSilent
		c.NoteAlive() // the login may have taken long
	}
}

// idleTimeout returns how often the client is asked to send something, or 0.
func (c *connection) idleTimeout() time.Duration {
	heartbeat := c.srv.limits.Heartbeat
	if c.Listed.SoleID == "" {
		return heartbeat
	}
	return min(cmp.Or(heartbeat, c.srv.soleIdle), c.srv.soleIdle)
}

// isSilent reports whether the client seems to be gone. The frames of a blocked one may wait
// unread. Any goroutine may call it.
func (c *connection) isSilent() bool {
	return timing.Instant(c.alive.Load()).Elapsed() > 2*c.idleTimeout() && !c.Listed.Blocked.Load()
}

// errIDInUse returns the refusal that JMS reports as an InvalidClientIDException.
func (c *connection) errIDInUse() error {
	e := wire.Errorf(wire.InvalidField, "another connection of this user has the client id %.*q", nameShown, c.Listed.SoleID)
	b, mark := amqptype.Begin(nil)
	b = amqptype.AppendSymbol(amqptype.AppendSymbol(b, "invalid-field"), "container-id")
	e.Info = amqptype.MustParse(amqptype.EndMap(b, mark))
	return e
}
