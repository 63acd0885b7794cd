// Package seed controls the seeds and duration of randomized tests. A failing test prints a command
// that reproduces it by setting POLYLOG_SEED. `make test` uses fixed seeds, so its result depends
// only on the code. `make soak` sets POLYLOG_SOAK and uses new seeds.
//
// Await waits for a condition, and FreeAddress picks a listen address. Only tests may import this
// package. Start with Rand.
package seed

import (
	"hash/fnv"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

// Environment variables of random tests.
const (
	seedVar = "POLYLOG_SEED"       // the one seed to use: 0 to 2^64-1
	diskVar = "POLYLOG_NEED_DISKS" // if set, tests fail if they cannot mount a disk
	soakVar = "POLYLOG_SOAK"       // if set, use more, random seeds and run slow tests
)

// soakFactor multiplies the number of seeds in soak mode.
const soakFactor = 10

// Rand returns a test's random source. If the test fails, it logs a command to reproduce the
// failure.
func Rand(t testing.TB) *rand.Rand { return rand.New(rand.NewPCG(Of(t), 0)) }

// Of returns a test's seed. If the test fails, it logs a command to reproduce the failure.
func Of(t testing.TB) uint64 {
	s, given := fromEnvironment()
	switch {
	case given:
	case Soaking():
		s = rand.Uint64()
	default:
		h := fnv.New64a()
		h.Write([]byte(t.Name())) // cannot fail
		s = h.Sum64()
	}
	Tell(t, s)
	return s
}

// Draw returns the seeds 1 to n, or only POLYLOG_SEED if that is set. Soak mode uses more seeds,
// chosen at random, and -short uses a quarter as many. Each run should pass its seed to Tell.
func Draw(n int) []uint64 {
	if s, given := fromEnvironment(); given {
		return []uint64{s}
	}
	if Soaking() {
		n *= soakFactor
	}
	if testing.Short() {
		n = (n + 3) / 4
	}
	seeds := make([]uint64, n)
	for i := range seeds {
		seeds[i] = uint64(i + 1)
		if Soaking() {
			seeds[i] = rand.Uint64()
		}
	}
	return seeds
}

func fromEnvironment() (s uint64, given bool) {
	s, err := strconv.ParseUint(os.Getenv(seedVar), 10, 64)
	return s, err == nil
}

// Soaking reports whether soak mode is on, which enables slow and nondeterministic tests.
func Soaking() bool { return os.Getenv(soakVar) != "" }

// Soak skips a slow or nondeterministic test, except in soak mode.
func Soak(t testing.TB) {
	t.Helper()
	if !Soaking() {
		t.Skipf("slow or nondeterministic: `make soak` runs it, or %s=1", soakVar)
	}
}

// Needs skips the test if err is not nil, naming what is missing. `make test` lists such tests.
func Needs(t testing.TB, what string, err error) {
	t.Helper()
	if err != nil {
		t.Skipf("NOT TESTED: it needs %s: %q", what, err)
	}
}

// NeedsDisks skips the test if err shows that it cannot mount a disk. Under .ci/run, the test fails
// instead.
func NeedsDisks(t testing.TB, err error) {
	t.Helper()
	if err != nil && os.Getenv(diskVar) != "" {
		t.Fatalf("%s is set, and no disk can be mounted: %v", diskVar, err)
	}
	Needs(t, "the right to mount a tmpfs", err)
}

// Tell logs a command that reruns the test with this seed, if the test fails.
func Tell(t testing.TB, seed uint64) {
	t.Cleanup(func() {
		if !t.Failed() {
			return
		}
		dir, err := os.Getwd() // tests run in their package's directory
		if err != nil {
			dir = "."
		}
		soak := ""
		if Soaking() {
			soak = soakVar + "=1 "
		}
		t.Logf("repeat with: %s%s=%d go test -C %s -run '^%s$' .", soak, seedVar, seed, dir, t.Name())
	})
}
