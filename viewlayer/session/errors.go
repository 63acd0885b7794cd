package session

import (
	"errors"
	"fmt"
)

// Limits on names, which become parts of keys.
const (
	ClientIDMax = 1024 // bytes of a client identifier
	NameMax     = 4096 // bytes of a topic or filter
	LevelsMax   = 128  // levels of a filter

	// filterBytesMax limits the total size of a session's subscription keys, because one transaction
	// removes them all.
	filterBytesMax = 4 << 20
)

// The errors that this package defines. All other errors come from the store.
var (
	ErrTakenOver = errors.New("another connection has taken over the session")
	ErrClientID  = fmt.Errorf("a client identifier must have 1 to %d bytes", ClientIDMax)
	ErrTopic     = fmt.Errorf("a topic must have 1 to %d bytes, and no wildcard or control character", NameMax)
	ErrReserved  = errors.New("clients cannot publish to $SYS or $share")
	ErrFilter    = fmt.Errorf("a filter must have 1 to %d bytes and at most %d levels; "+
		"a wildcard must be a whole level, and # must be the last level", NameMax, LevelsMax)
	ErrPayloadFormat  = errors.New("the payload is marked as UTF-8, but is not")
	ErrDenied         = errors.New("subscriptions to this filter are denied (mqtt.denied_filters)")
	ErrClosed         = errors.New("MQTT access to this topic is disabled (mqtt.topic=false)")
	ErrSessions       = errors.New("the broker has too many sessions (mqtt.sessions_max)")
	ErrRetained       = errors.New("the broker has too many retained messages (mqtt.retained_max)")
	ErrSubscriptions  = errors.New("the session has too many subscriptions")
	ErrNoSubscription = errors.New("the session has no such subscription")
	ErrTooLarge       = errors.New("the message is too large to store for all queues that are bound to it")
	ErrQueueFull      = errors.New("a queue for the message is at its length limit")
	ErrUnknownID      = errors.New("no message with this packet identifier is in flight")
	ErrAckKind        = errors.New("the acknowledgement does not match the QoS or the state of its message")
	ErrReceiveMaximum = errors.New("the client has more publishes in flight than the receive maximum")
)
