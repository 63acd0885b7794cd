package harness

import (
	"flag"
	"os"
)

// FullSegments, in Options.Env, gives a test's broker segments of the size that it has by default.
const FullSegments = "POLYLOG_STORAGE_SEGMENT_BYTES=128MiB"

// withSmallSegments returns the environment of a test's broker with segments of 4 MiB, unless the
// test sets a size. A broker reserves whole segments at its start, and in a memory file system
// that costs more than most tests do. Soaks, benchmarks and other programs keep the default size.
func withSmallSegments(env []string) []string {
	bench := flag.Lookup("test.bench") // only a test binary has this flag
	if bench == nil || bench.Value.String() != "" || os.Getenv("POLYLOG_SOAK") != "" {
		return env
	}
	return append([]string{"POLYLOG_STORAGE_SEGMENT_BYTES=4MiB"}, env...)
}
