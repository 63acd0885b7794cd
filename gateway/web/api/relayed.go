package api

import (
	"fmt"
	"slices"
)

// relayHeaders lists the headers in which an HTTP proxy reports its client.
var relayHeaders = []string{"Forwarded", "X-Forwarded-For", "X-Real-Ip"}

// noteRelayedLogin records that a local-only user has logged in through a proxy.
func (c *Call) noteRelayedLogin() {
	isSet := func(header string) bool { return c.Request.Header.Get(header) != "" }
	if id := c.Caller.Identity; id.LoopbackOnly && slices.ContainsFunc(relayHeaders, isSet) {
		c.Topics.NoteIncident("proxy", "", id.Name, 1, func() string {
			return fmt.Sprintf("the loopback-only user %q has logged in through it by HTTP", id.Name)
		})
	}
}
