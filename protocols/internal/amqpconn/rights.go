package amqpconn

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

type rights struct {
	principal    atomic.Pointer[access.Principal]
	stopWatching func()      // belongs to the reader; nil before the vhost is open
	recheckDue   atomic.Bool // the reader has not handled a permission change yet
	cutDue       atomic.Bool // the principal has lost access to the vhost, and a timer will end the connection
}

// Rights returns the principal, or nil before the vhost is open.
func (c *Conn) Rights() *access.Principal { return c.rights.principal.Load() }

// Adopt makes p the principal, and watches its permissions for changes. The reader calls it.
func (c *Conn) Adopt(p *access.Principal) {
	c.StopWatchingRights()
	c.rights.principal.Store(p)
	c.rights.stopWatching = p.Watch(c.RightsChanged)
	if p.Err() != nil {
		c.RightsChanged()
	}
}

// StopWatchingRights is called by the reader when the connection ends.
func (c *Conn) StopWatchingRights() {
	if c.rights.stopWatching != nil {
		c.rights.stopWatching()
	}
}

// RightsChanged makes the reader check the connection's permissions again.
func (c *Conn) RightsChanged() {
	if !c.rights.recheckDue.Swap(true) {
		c.Post(c.recheck)
	}
	if c.Rights().Err() != nil && !c.rights.cutDue.Swap(true) {
		c.cutLater(func() bool {
			c.rights.cutDue.Store(false)
			return c.Rights().Err() != nil
		})
	}
}

// recheck closes a connection that has lost access to its vhost. Otherwise it ends the consumers
// and links that have lost a permission.
func (c *Conn) recheck() error {
	c.rights.recheckDue.Store(false)
	if err := c.checkPrincipal(); err != nil {
		return err
	}
	return c.dialect.RecheckConsumers()
}

// checkPrincipal returns the error that closes the connection, if it may no longer use its vhost.
func (c *Conn) checkPrincipal() error {
	switch err := c.Rights().Err(); {
	case errors.Is(err, access.ErrExpired):
		return c.dialect.Expired()
	case err != nil:
		return c.dialect.Forced(err.Error())
	}
	return nil
}

// Force makes the reader close the connection, and tell the client the reason.
func (c *Conn) Force(reason string) {
	c.forced.Store(&reason)
	c.Post(func() error { return c.dialect.Forced(reason) })
}

// CloseForOperator is Force with a deadline.
func (c *Conn) CloseForOperator(reason string) {
	c.Force(reason)
	c.cutLater(func() bool { return true })
}

// cutLater closes the socket if the reader has not ended the connection in time, and the reason
// still applies. The reader may be waiting for disk space, or for a client that does not read.
func (c *Conn) cutLater(isWanted func() bool) {
	time.AfterFunc(2*c.o.CloseTimeout, func() {
		if isWanted() && c.Waits.Err() == nil {
			c.Cut()
		}
	})
}
