// Package natsd holds all that the cluster assumes of the NATS server beyond its API. It knows
// nothing of nodes, chunks or the log.
//
// Any release of NATS may break these assumptions. The tests of package cluster that are named
// TestNATSStill... hold each of them to the version in go.mod, on running servers.
//
//	fields.go      unexported fields of the server and its Raft groups
//	texts.go       log lines and names
//	files.go       the formats of JetStream's files
//	checksums.go   their checksums, and how a torn write differs from damage
package natsd
