package seed

import (
	"testing"
	"time"
)

// patience is the timeout of Await. It can be long, because only failing tests reach it.
const patience = 2 * time.Minute

// Await polls until a condition holds, and ends the test if it never does.
func Await(t testing.TB, what string, holds func() bool) {
	t.Helper()
	deadline := time.Now().Add(patience)
	for pause := time.Millisecond; !holds(); pause = min(pause+pause/8, 10*time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting: %s", what)
		}
		time.Sleep(pause)
	}
}
