// Package waits counts the syncs and round trips for which a client waits, on one node and on
// three. The table is in waits_test.go.
//
// Computing takes no simulated time. So if only syncs take time, an operation's duration is the
// number of syncs that it waited for one after the other, and likewise for packets.
//
//	scripts/sim.sh test -v ./e2e/sim/waits
package waits
