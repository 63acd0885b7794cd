// Package stream is the socket side of every front-end: it reads into bounded memory and writes
// what many goroutines have to say.
//
// It knows no protocol. What it promises:
//
//   - Reader holds at most what the caller allows, and its memory follows the bytes that have
//     arrived, not the length that a peer claims. After a read that timed out it goes on where it
//     was.
//   - Writer takes bytes from any number of goroutines under one small lock and hands what has
//     gathered to the connection in one write. It says how much waits, tells once when there is
//     room again, and gives up on a peer that takes nothing and shows no sign of life.
//   - Writer counts what waits in the memory budget, if it is given an account.
//   - Roster knows the connections of a server, and waits until all of them have ended.
//   - An idle connection keeps a small read buffer and no write buffer.
//
// Callers keep the output for a peer bounded. They ask Writer.Room before they add deliveries,
// which can wait, and Writer.Await before they read on from a peer whose answers pile up.
//
// Start with reader.go, then writer.go.
package stream
