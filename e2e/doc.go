// Package e2e tests the real binary with third-party clients against the documented behaviour. Each
// file is named after the behaviour that it tests:
//
//	crossing*_test.go   messages convert between protocols as the mapping table specifies
//	taking_test.go      the safety rules for consuming from queues
//	hostile_test.go     a misbehaving client does not affect other clients
//	shutdown_test.go    a clean shutdown notifies clients and loses nothing
//	mqtt_*_test.go      MQTT scales to many sessions, and works over WebSocket
//	stomp*_test.go      STOMP's guarantees, single-copy broadcasts and interoperability
//	upgrade*_test.go    the data and clusters of every release can be upgraded
//	install_test.go     go install from a git repository produces a working broker
//	rerun_test.go       rerunning failed tests does not hide a broken test
//
// Larger subjects, such as faults, imports and tiering, have their own packages. Shared test code
// is in internal. The tools are:
//
//	harness     starts, kills and restarts the binary
//	sim         simulated time and random histories (make sim)
//	clients     clients in other languages (make conformance)
//	suites      public test suites
//	demo        make demo
//	peerbench   benchmarks against other brokers
//	growth      the cost of ten times the load
//	scaleout    make scale-out
//	syncgate    slow disks for real processes
//	tidy        source code rules
//	messages    lists the error and log messages
//
// This package has no API. It may import any other package, and none imports it.
package e2e
