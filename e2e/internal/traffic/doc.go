// Package traffic keeps a broker busy for end-to-end tests and benchmarks. A Load publishes in the
// background while nodes come and go, and a Backlog fills small disks. Both remember which messages
// were confirmed, so that a test can demand them afterwards.
package traffic
