// Package tidy has the tests that read the project's source and documents: imports point down, each
// rule about messages stands once, links lead somewhere, and the tests that documents name exist.
// They start no broker, so they are quick enough to run before each commit.
package tidy
