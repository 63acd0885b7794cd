package client

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// Patience is how long a test waits for what should happen at once. It is long because the machine
// may be busy with many tests; nothing waits for it to pass.
const Patience = 30 * time.Second

// Must ends the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Await waits for a condition.
func Await(t testing.TB, what string, condition func() error) {
	t.Helper()
	Must(t, harness.Await(Patience, what, condition))
}

// Arrival returns the next value of c, which must come within a minute.
func Arrival[T any](t *testing.T, c <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-c:
	case <-time.After(time.Minute):
		t.Fatal("nothing arrives")
	}
	return v
}

// ExpectFields compares values with a text in which "|" separates them.
func ExpectFields(t *testing.T, want string, first any, others ...any) {
	t.Helper()
	got := fmt.Sprint(first)
	for _, f := range others {
		got += fmt.Sprint("|", f)
	}
	if got != want {
		t.Fatalf("got  %q\nwant %q", got, want)
	}
}

// ExpectText returns an error unless the text has all the parts.
func ExpectText(text string, parts ...string) error {
	for _, part := range parts {
		if !strings.Contains(text, part) {
			return fmt.Errorf("%s is not in %s", part, text)
		}
	}
	return nil
}
