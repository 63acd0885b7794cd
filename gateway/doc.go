// Package gateway is the broker process. It builds the log, the views and the front-ends from a
// configuration, accepts connections, and shuts down cleanly.
//
// New and Run start a broker in this order. If a step fails, the earlier ones are undone.
//
//  1. The log is opened and recovered. A locked directory, damage or an unusable disk fails here.
//  2. The views are opened. The queue view requeues what earlier runs of this node had delivered.
//  3. The sockets are opened, so that a port in use fails the start.
//  4. Connections are accepted, the file of addresses is written, and /readyz answers 200.
//
// While the broker runs, each periodic task has a loop (tasks.go). If a write or sync of the log
// fails, the process exits with an error, because only recovery can tell what is on the disk.
//
// A shutdown (drain.go) fails /readyz, stops accepting, gives the front-ends a bounded time to
// close their connections, and then syncs and closes the log. A kill loses nothing that was
// confirmed; a clean shutdown only spares clients errors and the next start work.
//
// plan.go passes each setting to the code that needs it. No package below the gateway reads the
// configuration.
//
// Packages: config (what may be set), auth (who may come in), admin (HTTP), internal/api (the HTTP
// API), internal/stats, metrics, spelling (hints), cli (commands), bench (load), internal/probe.
// The caller is cli/serve.go. Start with gateway.go.
package gateway
