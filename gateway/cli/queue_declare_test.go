package cli

import (
	"flag"
	"io"
	"strings"
	"testing"
)

// flagError parses a command's flags without running it, and returns the error's text.
func flagError(define func(*flag.FlagSet) apiAction, args ...string) string {
	fs := flag.NewFlagSet("", flag.ContinueOnError)
	fs.SetOutput(io.Discard)
	define(fs)
	if err := fs.Parse(args); err != nil {
		return err.Error()
	}
	return ""
}

func TestQueueCreateRefusesAMisspeltArgument(t *testing.T) {
	for typed, meant := range map[string]string{
		"x-max-lenght": "x-max-length", "x-deadletter-exchange": "x-dead-letter-exchange", "x-queue-typ": "x-queue-type",
	} {
		if got := flagError(createQueue, "-argument", typed+"=1"); !strings.Contains(got, "did you mean "+meant+"?") {
			t.Errorf("the error for %s is %q, want a suggestion of %s", typed, got, meant)
		}
	}
	const valid = `max-length queue-type queue-mode requeue max-priority single-active-consumer undelivered ack-policy partitions
		message-deduplication cache-ttl cache-size declared-for retention-ms schema-version remote-write team`
	for key := range strings.FieldsSeq(valid) {
		if got := flagError(createQueue, "-argument", "x-"+key+"=1"); got != "" {
			t.Errorf("x-%s is refused: %s", key, got)
		}
	}
}

func TestQueueDeleteAsksForAQueue(t *testing.T) {
	code, _, stderr := output(func(env Env) int { return Run(t.Context(), env, []string{"queue", "delete"}) })
	if code != ExitUsage || !strings.Contains(stderr, "takes QUEUE") {
		t.Errorf("exit status %d, stderr %q", code, stderr)
	}
}

func TestConnectionCloseRefusesAReasonWithALineBreak(t *testing.T) {
	if got := flagError(closeConnection, "-reason", "a\nb"); !strings.Contains(got, "one line") {
		t.Errorf("the error is %q", got)
	}
}
