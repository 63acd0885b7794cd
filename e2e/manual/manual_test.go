package main

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// featurePages teach a feature, and so need an example that is run.
var featurePages = []string{
	"README",
	"amqp",
	"amqp10",
	"cluster",
	"commands",
	"dead-letters",
	"exchanges",
	"from-kafka",
	"from-rabbitmq",
	"groups",
	"jms",
	"kafka",
	"management",
	"mapping",
	"memory",
	"monitoring",
	"mqtt",
	"mqtt-access",
	"operating",
	"policies",
	"queues",
	"recovery-rehearsal",
	"schemas",
	"security",
	"sizing",
	"tiered-storage",
	"tls",
	"topics",
	"transactions",
	"tutorial",
	"web-ui",
}

func TestFeaturePagesHaveAnExample(t *testing.T) {
	t.Parallel()
	root, err := harness.Root()
	if err != nil {
		t.Fatal(err)
	}
	pages, err := readPages(os.DirFS(root))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range featurePages {
		if _, err := choose(pages, []string{name}); err != nil {
			t.Error(err)
		}
	}
}

func TestSessionsAreFollowed(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, session, failure string }{
		{"here-document", "$ cat >f <<'EOF'\na\n\n  b\nEOF\n$ cat f\na\n\n  b", ""},
		{"continued line", "$ echo a \\\n  b\na b", ""},
		{"variable", "$ export A=$(echo b c)\n$ echo $A\nb c", ""},
		{"any text", "$ echo a b c\na ... c", ""},
		{"shown status", "$ exit 3\n$ echo $?\n3", ""},
		{"repeat", "$ echo >>f; grep -c '' f  # after a moment\n3", ""},
		{"free port", "$ echo :5672; test 5672 != 56''72\n127.0.0.1:5672", ""},
		{"killed job", "$ (echo a >f; sleep 600) &\n$ cat f  # after a moment\na\n$ kill -9 %?sleep", ""},
		{"job that does not shut down", "$ sh -c 'echo a >f; exec sleep 600' &\n$ cat f  # after a moment\na\n$ kill %?sleep", "has ended with"},
		{"unknown job", "$ kill %?sleep", "0 jobs"},
		{"wrong output", "$ echo a\nb", "the output differs"},
		{"more output", "$ echo a; echo b\na", "the output differs"},
		{"hidden status", "$ false | cat", "exit status 1"},
		{"failed export", "$ export A=$(false)", "exit status 1"},
		{"broker that fails", "$ polylog serve &", "did not start"},
		{"open here-document", "$ cat <<EOF\na", "ends within"},
		{"command that is not run", "  $ echo", "would not be run"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			steps, err := parse("Text.\n\n" + indent + strings.ReplaceAll(c.session, "\n", "\n"+indent) + "\n\nText.\n")
			if err == nil {
				err = follow(t.Context(), setup{broker: "false", patience: time.Minute}, page{name: c.name, steps: steps})
			}
			if (err == nil) != (c.failure == "") || err != nil && !strings.Contains(err.Error(), c.failure) {
				t.Errorf("the error is %v, want %q", err, c.failure)
			}
		})
	}
}

func TestOnlyAMarkedBlockIsPasted(t *testing.T) {
	t.Parallel()
	steps, err := parse("```sh\nfalse\n```\n\n```sh session\necho a\necho b\n```\n\nText.\n")
	if want := []step{{6, "echo a", "..."}, {7, "echo b", "..."}}; err != nil || !slices.Equal(steps, want) {
		t.Errorf("the steps are %v (%v), want %v", steps, err, want)
	}
}

func TestOnlyCommandsThatLookAreRepeated(t *testing.T) {
	t.Parallel()
	looking := []string{"polylog topic show a", "polylog queue peek a", "curl -s -u a:b host/api"}
	changing := []string{"polylog topic create a", "curl -sX DELETE host", "curl host \\\n -d a", "amqp-get -q a"}
	for _, command := range slices.Concat(looking, changing) {
		if got := (step{command: command}).repeatable(); got != slices.Contains(looking, command) {
			t.Errorf("%q is repeated: %v", command, got)
		}
	}
}
