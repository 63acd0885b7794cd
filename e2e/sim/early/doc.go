// Package early tests sync.deliver_early on a single node, by holding its fsyncs in the simulation.
// readers_test.go lists who may receive a message before its fsync. window_test.go acts on a
// message between its delivery and its fsync, and then completes the fsync or crashes the node.
//
//	scripts/sim.sh test ./e2e/sim/early
package early
