package access

import (
	"testing"
)

func TestStoredExpressionIsReadThoughANewOneIsRefused(t *testing.T) {
	t.Parallel()
	p := Permission{User: "u", Vhost: "/", Read: `^a.{0,999}.{0,999}.{0,999}`}
	if err := (&permissionRow{Permission: p}).prepare(); err != nil || p.Check() == nil {
		t.Errorf("stored: %v; new: %v", err, p.Check())
	}
}

func TestVariableIsTextWithinQuotesToo(t *testing.T) {
	t.Parallel()
	matches := must(CompilePattern(substitute(`^\Qusers.{username}.\E{vhost}$`, "a.b", "v.1", "")))
	if !must(matches("users.a.b.v.1")) || must(matches("users.axb.v.1")) {
		t.Error("the user's name is not matched as text")
	}
}
