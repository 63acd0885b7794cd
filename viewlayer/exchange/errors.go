package exchange

import "fmt"

// UnknownError means that there is no exchange of this name.
type UnknownError struct{ Namespace, Name string }

func (e *UnknownError) Error() string {
	return fmt.Sprintf("no exchange '%s' in vhost '%s'", e.Name, e.Namespace)
}

// InternalTopicError means that a client published to, or bound, one of the broker's internal
// topics.
type InternalTopicError struct{ Name string }

func (e *InternalTopicError) Error() string {
	return fmt.Sprintf("'%s' is an internal topic of the broker, and clients cannot publish to it", e.Name)
}

// InternalError means that a client published to an exchange that was declared internal.
type InternalError struct{ Namespace, Name string }

func (e *InternalError) Error() string {
	return fmt.Sprintf("cannot publish to internal exchange '%s' in vhost '%s'", e.Name, e.Namespace)
}

// ReservedError refuses an operation on the default exchange, or on a name with the prefix "amq.".
type ReservedError struct{ Name string }

func (e *ReservedError) Error() string {
	if e.Name == "" {
		return "operation not permitted on the default exchange"
	}
	return fmt.Sprintf("exchange name '%s' has the reserved prefix '%s'", e.Name, reservedPrefix)
}

// TypeError means that there is no such type of exchange.
type TypeError struct{ Type Type }

func (e *TypeError) Error() string {
	return fmt.Sprintf("unknown exchange type '%s'; the types are %v", e.Type, types)
}

// InequivalentError means that an exchange exists and differs from its new declaration.
type InequivalentError struct{ Namespace, Name, Property, Has, Wanted string }

func (e *InequivalentError) Error() string {
	return fmt.Sprintf("inequivalent arg '%s' for exchange '%s' in vhost '%s': received %s but current is %s",
		e.Property, e.Name, e.Namespace, e.Wanted, e.Has)
}

// InUseError means that an exchange has bindings, so that an if-unused deletion failed.
type InUseError struct{ Namespace, Name string }

func (e *InUseError) Error() string {
	return fmt.Sprintf("exchange '%s' in vhost '%s' in use", e.Name, e.Namespace)
}

// ArgumentError means that a part of a declaration, binding or message has an invalid value.
type ArgumentError struct{ What, Reason string }

func (e *ArgumentError) Error() string { return fmt.Sprintf("invalid %s: %s", e.What, e.Reason) }
