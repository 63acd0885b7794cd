// Package logbench compares the log's speed with what the machine can do. `polylog bench log` runs
// it.
//
// Each result is the ratio of two measurements from the same run and the same disk. Most compare
// the log with a minimal program that only writes and syncs (bare.go). The two sides take turns in
// short rounds, and their medians are compared, because absolute rates vary with the machine's
// load.
//
// The log is measured through its public API with its default options. The package leaves nothing
// in the directory that it was given.
//
// Start with run.go, which lists the measurements. docs/design/testing.md explains the rows.
package logbench
