// Package sim runs a test in simulated time, on simulated hosts, with a schedule that a seed
// decides. Whole brokers, their JetStream and real clients run unchanged in it.
//
// A test opts in with Test. If its binary was built with the overlay (e2e/sim/overlay), the test
// then runs in a child process, inside one bubble of testing/synctest. Otherwise it runs as any
// other test does. In the child:
//
//   - One goroutine runs at a time, and the seed chooses the next. Maps, select, timers,
//     math/rand and crypto/rand follow the seed too, so one binary repeats a run exactly.
//   - Time passes only while all goroutines wait.
//   - Package net is TCP in memory, with latency, bounded buffers and links that can be cut.
//   - Files are real, but a sync takes simulated time, and a host can lose what was not synced.
//   - Each goroutine and timer belongs to a Process on a Host, which can be paused and killed.
//
// Computing takes no time and nothing runs in parallel, so overload and races between atomic
// operations do not show. docs/design/testing.md has the commands. Start at test.go and host.go.
package sim
