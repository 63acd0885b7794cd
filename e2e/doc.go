// Package e2e holds the tests that speak of Polylog as a whole: the real binary does for clients
// that are not ours what the documents promise. Each file is named by its promise:
//
//	crash_test.go       nothing is lost or forged when the broker is killed, again and again
//	crossing*_test.go   what goes in by one protocol comes out by each as the table says
//	taking_test.go      taking messages away: what must never happen, line by line
//	hostile_test.go     a client that misbehaves harms nobody else
//	shutdown_test.go    an orderly end tells clients and loses nothing
//	chaos_test.go       in a cluster nothing is lost or forged either, whatever befalls its nodes and what connects them
//	failover_test.go    a cluster goes on when a node ends; a minority refuses, and catches up
//	second_*_test.go    a cluster heals from one failure and bears the next
//	join_test.go        nodes come, come back, and are refused
//	mqtt_*_test.go      MQTT keeps its QoS under kills, scales to many sessions, and works over WebSocket
//	install_test.go     go install from a git repository gives a broker that works
//	rerun_test.go       running failed tests again hides no broken test
//
// Beside it: harness (starts, kills and restarts the binary), sim (simulated time, and the random
// histories of make sim), clients (clients in other languages: make conformance), suites (public
// test suites), demo (make demo), peerbench (load beside other brokers), growth (the cost of ten
// times the work), syncgate (slow disks for real processes) and tidy (rules for the source).
//
// It promises nothing to other packages and nobody imports it. It may import all of them.
package e2e
