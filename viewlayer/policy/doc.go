// Package policy keeps what an operator lays down for a vhost: policies, operator policies, limits
// and parameters (docs/policies.md).
//
// A policy gives settings to the queues and exchanges whose names match its pattern. The match is
// made once, and its result, an Applied, is stored in the value of the queue or exchange. So all
// nodes agree on it, and using a queue costs no match.
//
// It guarantees:
//
//   - When Put or Delete returns without an error, every queue and exchange of the vhost has the
//     policies that match it.
//   - A change that was stored and not fully applied is finished by a Finisher, on any node.
//   - A queue or exchange that is created under Set.Unchanged misses no change.
//
// Its keys, in which a vhost, a user and a component have their length in one byte before them:
//
//	policy/<vhost>g                     the generation: a random stamp, replaced by each change
//	policy/<vhost>p<name>               a policy, see policy.go
//	policy/<vhost>o<name>               an operator policy
//	policy/<vhost>l<name>               a limit of the vhost, in decimal
//	policy/<vhost>q                     a stamp, replaced by each new queue while max-queues is set
//	policy/<vhost>r<component><name>    a parameter as JSON; a global one has no vhost or component
//	policy-due/<vhost><p or o><name>    present until the change of that policy has been applied
//	user-limit/<user><name>             a limit of a user, in decimal
//
// Start with keys.go and applied.go. table.go stores policies and has the views apply them.
package policy
