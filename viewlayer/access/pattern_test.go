package access

import (
	"errors"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// An older node admits nobody once it meets a row that it cannot read.
func TestNewSyntaxWaitsUntilAllMembersReadIt(t *testing.T) {
	t.Parallel()
	const possessive = `^shop\.\w++$`
	for _, isUpgraded := range []bool{false, true} {
		f := openFixture(t, logstore.Options{FS: vfs.NewMem(), Downgradable: !isUpgraded})
		_, permission := f.SetPermission(t.Context(), "admin", Permission{User: GuestName, Vhost: "/", Read: possessive})
		_, rule := f.SetTopicPermission(t.Context(), "admin", TopicPermission{User: GuestName, Vhost: "/", Exchange: "x", Write: possessive})
		for _, err := range []error{permission, rule} {
			if isUpgraded && err != nil || !isUpgraded && !errors.As(err, new(*InvalidError)) {
				t.Errorf("upgraded: %t, error %v", isUpgraded, err)
			}
		}
	}
}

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
