// Package certs is the broker's side of TLS.
//
// A Source (source.go) holds a certificate, its key and the authorities that peers must chain to,
// and follows their files; pem.go reads those and says what is wrong with them. A Server
// (server.go) makes the handshake with a client and returns a Conn, which tells the protocols the
// name in the client's certificate (name.go). An Authority (authority.go) issues certificates for
// a trial.
package certs
