// Package natsd isolates the cluster's assumptions about NATS server internals. It is independent
// of nodes, chunks and the log.
//
// Any NATS release may break these assumptions. The TestNATSStill... tests in package cluster
// verify each one against running servers of the version in go.mod.
//
//	fields.go      unexported fields of the server and its Raft groups
//	texts.go       log lines and names
//	files.go       the formats of JetStream's files
//	age.go         when trimmed entries leave these files
//	checksums.go   the files' checksums, and how a torn write differs from corruption
package natsd
