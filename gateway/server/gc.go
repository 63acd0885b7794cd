package server

// Replication allocates several copies of each message, and every garbage collection scans the
// million slots of the NATS client's receive channel. A cluster node with a small heap would
// collect many times per second, so it lets more garbage accumulate. That costs about smallHeap
// bytes at most, and the memory limit still applies.
const (
	smallHeap          = 64 << 20
	smallHeapGCPercent = 200
	defaultGCPercent   = 100
)

// newGCTuner returns a function that adapts the garbage collector to the live bytes. It changes
// nothing on a single node, or if the operator has configured the collector.
func newGCTuner(clustered bool, getenv func(string) string, setPercent func(int) int) func(live int64) {
	if !clustered || getenv("GOGC") != "" || getenv("GOMEMLIMIT") != "" {
		return func(int64) {}
	}
	current := defaultGCPercent
	return func(live int64) {
		percent := defaultGCPercent
		if live < smallHeap {
			percent = smallHeapGCPercent
		}
		if percent != current { // SetGCPercent stops the world
			current = percent
			setPercent(percent)
		}
	}
}
