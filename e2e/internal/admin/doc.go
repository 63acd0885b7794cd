// Package admin does for end-to-end tests what an operator does: it runs polylog's commands, calls
// the HTTP API, reads metrics, watches a cluster and follows the manual's steps for a recovery.
//
// A function belongs here only if the tests of several packages need it.
package admin
