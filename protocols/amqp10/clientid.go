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
	// propertySolePolicy is 0 to refuse the new connection, which is the only supported policy.
	propertySolePolicy = "sole-connection-enforcement-policy"
	// drawnIDPrefix is the prefix of the id that a JMS library generates if the application sets none.
	drawnIDPrefix = "ID:"

	// soleIdle is the idle timeout that is announced to a client with an exclusive id, so that it
	// sends often. After twice that much silence, it is replaced by a new connection, which is
	// probably its own.
	soleIdle = 5 * time.Second
)

// claimID records the exclusive id that the client requests, for the registry. A generated id is
// unique anyway, and reserving it could only lock out its own client.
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

// isSilent reports whether the client seems to be gone. A blocked client does not count, because
// its frames may be waiting unread. Any goroutine may call it.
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
