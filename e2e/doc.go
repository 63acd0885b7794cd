// Package e2e holds the tests that speak of Polylog as a whole: the real binary does for clients
// that are not ours what the documents promise. Each file is named by its promise:
//
//	crossing*_test.go   what goes in by one protocol comes out by each as the table says
//	taking_test.go      taking messages away: what must never happen, line by line
//	hostile_test.go     a client that misbehaves harms nobody else
//	shutdown_test.go    an orderly end tells clients and loses nothing
//	mqtt_*_test.go      MQTT scales to many sessions, and works over WebSocket
//	stomp*_test.go      STOMP keeps its promises, stores a broadcast once, and crosses
//	upgrade*_test.go    the data and the clusters of each release can be upgraded
//	install_test.go     go install from a git repository gives a broker that works
//	rerun_test.go       running failed tests again hides no broken test
//
// Large subjects have packages of their own, such as faults, imports and tiering. The code that
// they share with this one is in internal.
//
// Beside it: harness (starts, kills and restarts the binary), sim (simulated time, and the random
// histories of make sim), clients (clients in other languages: make conformance), suites (public
// test suites), demo (make demo), peerbench (load beside other brokers), growth (the cost of ten
// times the work), scaleout (make scale-out), syncgate (slow disks for real processes) and tidy
// (rules for the source).
//
// It promises nothing to other packages and nobody imports it. It may import all of them.
package e2e
