package config

import (
	"strings"
	"testing"
)

func TestPasswordsAreInNoOutputAndNoError(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ key, value, says string }{
		{"cluster.nats", "nats://app:hunter2@a:4222,hunter2@b", "nats://app:(not shown)@a:4222,(not shown)@b"},
		{"cluster.nats", "nats://app:hunter2,x@a:4222", "percent-encode"},
		{"cluster.nats", "nats://app:hunter2/x@a:4222", "percent-encode"},
		{"cluster.nats", "nats://app:(not shown)@a:4222", "write the secret itself"},
		{"users", "[{name: app, password:hunter2}]", "a space must follow"},
		{"users", "[{name: app, password: x,hunter2}]", "needs quotes"},
		{"users", "[{name: app, password: hunter2}]", "password_hash"},
	} {
		var out strings.Builder
		loaded, err := Load("", []string{"POLYLOG_NODE=n1"}, []Override{{c.key, c.value, "--set"}})
		if err == nil {
			err = loaded.Write(&out)
		}
		if err != nil {
			out.WriteString(err.Error())
		}
		if got := out.String(); strings.Contains(got, "hunter2") || !strings.Contains(got, c.says) {
			t.Errorf("%s=%s gives\n%s", c.key, c.value, got)
		}
	}
}

func TestPrintedConfigurationNamesTheLoginsThatItLoses(t *testing.T) {
	t.Parallel()
	hash := (&writer{}).hash("secret")
	for env, want := range map[string]string{
		"POLYLOG_USERS=[{name: app, password: x}, {name: old, password_hash: '" + hash + "'}]": "SCRAM: [app]\n",
		"POLYLOG_CONTAINER_GUESS=true": "from the container's host",
	} {
		var out strings.Builder
		if err := load(t, "", []string{env}).Write(&out); err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("with %s, %q is not in\n%s(%v)", env, want, out.String(), err)
		}
	}
}
