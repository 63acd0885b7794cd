package cli

import (
	"flag"
	"io"
	"strings"
	"testing"
)

func TestAPathThatBeginsWithADashIsAnArgument(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"-id/objects/1":                 "-id/objects/1;",
		"-dry --id/objects/1 -vhost v":  "--id/objects/1;v",
		"-vhost -a/b queue":             "queue;-a/b",
		"first -vhost=a/b -x/y -- -dry": "first -x/y -dry;a/b",
	} {
		fs := flag.NewFlagSet("test", flag.ContinueOnError)
		fs.Bool("dry", false, "")
		vhost := fs.String("vhost", "", "")
		given, _, ok := Env{Stdout: io.Discard, Stderr: io.Discard, dashedPaths: true}.parseMixed(fs, strings.Fields(line))
		if got := strings.Join(given, " ") + ";" + *vhost; !ok || got != want {
			t.Errorf("%s gives %q, want %q", line, got, want)
		}
	}
}

func TestOnlyAnObjectsNameMayBeginWithADash(t *testing.T) {
	t.Parallel()
	for line, isMistake := range map[string]bool{"backup -o/tmp/b": true, "user delete -a/b": true, "tier give-up -id/objects/1 -h": false} {
		var stderr strings.Builder
		code := Run(t.Context(), Env{Stdout: io.Discard, Stderr: &stderr}, strings.Fields(line))
		if (code != ExitOK) != isMistake || strings.Contains(stderr.String(), "not defined") != isMistake {
			t.Errorf("%s ends with %d: %s", line, code, &stderr)
		}
	}
}
