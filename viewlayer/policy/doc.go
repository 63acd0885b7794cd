// Package policy stores each vhost's policies, operator policies, limits and parameters
// (docs/operate/policies.md).
//
// A policy applies settings to the queues and exchanges whose names match its pattern. Matching
// happens once, and the result is stored with the queue or exchange as an Applied. All nodes
// therefore agree on it, and no pattern is evaluated when a queue is used.
//
// Guarantees:
//
//   - When Put or Delete returns without an error, every queue and exchange of the vhost has the
//     policies that match it.
//   - A Finisher on any node completes a change that was stored but only partly applied.
//   - A queue or exchange whose creation is conditional on Set.Unchanged cannot miss a change.
//
// Keys (vhosts, users and components have a one-byte length prefix):
//
//	policy/<vhost>g                     the generation: a random stamp, replaced by each change
//	policy/<vhost>p<name>               a policy, see policy.go
//	policy/<vhost>o<name>               an operator policy
//	policy/<vhost>l<name>               a limit of the vhost, in decimal
//	policy/<vhost>q                     a stamp, replaced by each new queue or topic under a limit
//	policy/<vhost>r<component><name>    a parameter as JSON; a global one has no vhost or component
//	policy-due/<vhost><p or o><name>    present until the change of that policy has been applied
//	user-limit/<user><name>             a limit of a user, in decimal
//
// Start with keys.go and applied.go. table.go stores policies and has the views apply them.
//
// # Reasons and limits
//
//   - Policies cannot set route.exchange, because it requires a permission on the exchange, which
//     policies do not check.
package policy
