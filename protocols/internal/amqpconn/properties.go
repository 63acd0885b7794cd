package amqpconn

import (
	"fmt"

	"github.com/polylog-broker/polylog/viewlayer/message"
)

// PropertyError rejects a message because of one of its properties, with RabbitMQ's error text.
type PropertyError struct{ text string }

func (e *PropertyError) Error() string { return e.text }

// CheckProperties returns a *PropertyError unless the client may publish a message with this
// user-id and this expiration.
func (c *Conn) CheckProperties(p *message.Properties) error {
	if p.Has(message.FlagUserID) && !c.Rights().MaySendAs(p.UserID) {
		return &PropertyError{fmt.Sprintf("user_id property set to '%s' but authenticated user was '%s'", p.UserID, c.Listed.User)}
	}
	if p.Has(message.FlagExpiration) {
		if _, ok := message.ParseExpiration(p.Expiration); !ok {
			return &PropertyError{fmt.Sprintf("invalid expiration '%s': it must be a whole number of milliseconds from 0 to %d", p.Expiration, message.TTLMax)}
		}
	}
	return nil
}
