package shell

import (
	"os/exec"
	"strings"
	"testing"
)

func TestLinesRunAsInTheSystemsShell(t *testing.T) {
	t.Setenv("PORT", "5672")
	for _, line := range []string{
		"", "echo -q ping", "echo a && echo b", "false && echo a || echo b; echo c", "true || exit 1", "test a = b || exit 3",
		"test a = b; exit", "echo a &&\n  echo b\n", `echo 'a  $PORT' "b $PORT"c ${PORT} $UNSET "" d`,
		"echo a > /dev/null 2>&1 && echo b", "echo a 2>/dev/null", "no-such-tool --list || exit 1", "no-such-tool",
	} {
		var got, want, complaints strings.Builder
		status := Run(t.Context(), line, &got, &complaints)
		real := exec.Command("sh", "-c", line)
		real.Stdout = &want
		if err := real.Run(); real.ProcessState == nil {
			t.Fatal(err)
		}
		if status != real.ProcessState.ExitCode() || got.String() != want.String() {
			t.Errorf("%q: status %d and %q, want %d and %q", line, status, &got, real.ProcessState.ExitCode(), &want)
		}
	}
}

func TestNoPartOfAnUnknownLineRuns(t *testing.T) {
	for _, line := range []string{
		"echo a | grep b", "echo $(false)", "echo `false`", "echo a > file", "echo a &", "echo 'a", "echo a &&", "&& echo a",
		"echo a; echo *", `echo "${A:-b}"`, "(echo a)",
	} {
		var out, complaints strings.Builder
		if status := Run(t.Context(), line, &out, &complaints); status != exitSyntax || out.Len() > 0 || !strings.Contains(complaints.String(), "polylog ready") {
			t.Errorf("%q: status %d, %q and %q", line, status, &out, &complaints)
		}
	}
}
