// Package exchange keeps exchanges and bindings, and routes messages to queues.
//
// It promises:
//
//   - A message reaches a queue once, however many bindings, routing keys or cycles lead there.
//   - Routing by bindings takes no lock and allocates nothing.
//   - A change is durable and in effect on this node when its call returns. Other nodes learn of
//     it before they store a message, if they commit under the condition of Route.Version.
//   - A binding is removed with its source or destination, and never applies to a successor of
//     the same name.
//
// It does not store messages (package publish) and does not know who consumes them.
//
// The keys it owns, with the namespace's length in one byte before the namespace:
//
//	r/e/<namespace><name>                    an exchange, see encode.go
//	r/b/<source id><destination id><digest>  a binding, see encode.go
//	r/s/<exchange id>                        a random stamp, replaced by each new binding
//	r/v                                      the version: a random stamp, replaced by each change
//
// Start with route.go. declare.go, bind.go and cleanup.go change the keys, and table.go mirrors
// them in memory. condition.go has the selectors of bindings.
package exchange
