// Package stream provides protocol-independent socket I/O for all front-ends.
//
//   - Reader buffers no more than the caller allows. Its memory usage depends on the bytes
//     received, not on a length declared by the peer. Reading can resume after a timeout.
//   - Writer accepts output from any number of goroutines under one short-held lock, and coalesces
//     it into single writes. It reports the pending size, signals once when space is available
//     again, and gives up on a peer that neither reads nor shows other activity.
//   - Writer charges pending output to the memory budget if it is given an account.
//   - Roster tracks a server's connections, and can wait for all of them to close.
//   - Cutoff closes a connection that is ending, if its client keeps publishing.
//   - Spare and Recycle share the buffers of large messages among all connections.
//   - An idle connection keeps a small read buffer and no write buffer.
//
// Callers are responsible for backpressure. They check Writer.FreeSpace before adding deliveries,
// and call Writer.Await before reading more requests from a peer with a backlog of responses.
//
// Start with reader.go, then writer.go.
package stream
