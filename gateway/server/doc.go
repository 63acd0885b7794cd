// Package server is the broker process. It builds the log, the views and the front-ends from a
// configuration, accepts connections, and shuts down cleanly.
//
// New and Run start a broker in this order. If a step fails, the earlier ones are undone.
//
//  1. The log is opened and recovered. A locked directory, corruption or an unusable disk fails
//     here.
//  2. The views are opened. The queue view requeues the messages that previous runs of this node
//     left unacknowledged.
//  3. The listeners are opened. A port that is already in use fails here.
//  4. Connections are accepted, the address file is written, and /readyz returns 200.
//
// Each periodic task runs in its own loop (tasks.go). If a log write or fsync fails, the process
// exits with an error, because only recovery can determine what reached the disk.
//
// On shutdown (drain.go), the broker fails /readyz, stops accepting connections, gives the
// front-ends a grace period to close theirs, and then syncs and closes the log. Killing the process
// loses no confirmed data. A clean shutdown only avoids client errors and speeds up the next start.
//
// plan.go passes each setting to the code that needs it. No package outside the gateway reads the
// configuration.
//
// Start with gateway.go, which cli/serve.go calls.
//
// # Reasons and limits
//
//   - The web UI polls. After each load, it waits 60 times as long as the load took, between 5 s
//     and a minute, so its overhead stays low as the broker grows. An event stream would occupy one
//     of the HTTP server's limited request slots for each tab.
//   - An HTTP body counts in the memory budget as it arrives. The request then waits for the
//     estimated memory of the decoded body: about 400 bytes for each object and list element, and
//     100 for each field. An administrator's bodies of over 32 MiB are decoded one at a time.
//   - Each node samples its counts every 5 s and computes its own rates, so a restart causes no
//     spike in the summed rates.
//   - The views record an audit event where they commit it, because only they know whether a
//     declaration has changed anything. HTTP and Kafka record failed requests, and those that no
//     view covers. A new route is audited by default, and a test fails for a Kafka request that is
//     neither audited nor exempt.
//   - The busy time metric does not use the fill level of the replication flow-control windows,
//     because they do not fill even at peak throughput.
package server
