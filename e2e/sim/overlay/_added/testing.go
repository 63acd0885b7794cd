package testing

import (
	"runtime"
	_ "unsafe"
)

// The runtime refers to this function, so that only tests link with the overlay.
//
//go:linkname theOverlayIsOnlyForTests
func theOverlayIsOnlyForTests() {}

// SimEndNow ends a test with the outcome that it has so far.
func SimEndNow(t *T) {
	t.mu.Lock()
	t.finished = true
	t.mu.Unlock()
	runtime.Goexit()
}
