// Package logbench benchmarks the log against the hardware's limits. `polylog bench log` runs it.
//
// Each result is the ratio of two measurements from the same run and the same disk. Most compare
// the log with a minimal program that only writes and syncs (bare.go). The two sides alternate in
// short rounds, and their medians are compared, because absolute rates vary with the machine's
// load.
//
// The log is measured through its public API with its default options. The package removes its
// files afterwards.
//
// Start with run.go, which lists the measurements. docs/internals/testing.md explains the rows.
package logbench
