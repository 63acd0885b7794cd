// Package certs implements server-side TLS.
//
// A Source (source.go) holds a certificate, its key and the trusted CAs, and reloads them when
// their files change. pem.go parses and validates those files. A Server (server.go) performs the
// handshake and returns a Conn, which exposes the name in the client certificate (name.go). An
// Authority (authority.go) issues certificates for evaluation setups.
package certs
