package mosquitto

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
)

var dynamicSecret = `"salt": "c2FsdA==", "iterations": 101, "password": "` + strings.Repeat("A", 86) + `=="`

func TestDynamicSecurityAllowsNothingThatThePluginDenies(t *testing.T) {
	t.Parallel()
	rule := func(kind, topic string, priority int, allow bool) string {
		return fmt.Sprintf(`{"acltype": %q, "topic": %q, "priority": %d, "allow": %t}`, kind, topic, priority, allow)
	}
	for name, c := range map[string]struct {
		defaults string
		rules    []string
		lines    string
		left     int
	}{
		"both directions": {rules: []string{rule(send, "up/%u/#", 0, true), rule(subscribe, "down/#", 0, true)}, lines: "write up/ann/#, read down/#"},
		"only receiving":  {rules: []string{rule(receive, "#", 0, true)}},
		"a narrow receive": {`"publishClientReceive": false`,
			[]string{rule(subscribe, "a/+/c/#", 0, true), rule(receive, "+/b/#", 0, true), rule(receive, "z", 0, true)}, "read a/b/c/#", 0},
		"defaults":        {defaults: `"publishClientSend": true`, lines: "write #, write $SYS/#"},
		"an exception":    {rules: []string{rule(send, "a/#", 0, true), rule(send, "a/b", 1, false)}, lines: "write a/#, deny a/b"},
		"overruled":       {rules: []string{rule(send, "a/b", 1, true), rule(send, "a/#", 0, false)}, lines: "write a/b, deny a/#", left: 1},
		"one direction":   {rules: []string{rule(send, "#", 0, true), rule(subscribe, "#", 0, true), rule(receive, "a", 0, false)}, lines: "write #, read #, deny a", left: 1},
		"a needless deny": {rules: []string{rule(subscribe, "a", 0, true), rule(send, "#", 0, false)}, lines: "read a"},
		"another case":    {`"PublishClientSend": true`, []string{rule("PUBLISHCLIENTSEND", "a", 0, false)}, "write #, write $SYS/#, deny a", 0},
		"no default":      {`"unsubscribe": true`, []string{rule(subscribe, "#", 0, true)}, "", 0},
		"a client id":     {rules: []string{rule(send, "a/%c", 0, true)}, left: 1},
		"a line break":    {rules: []string{rule(send, "a\ntopic #", 0, true)}, left: 1},
	} {
		got, err := TranslateDynamicSecurity(fmt.Appendf(nil, `{"defaultACLAccess": {%s}, "clients": [{"username": "ann", %s}],
			"groups": [{"groupname": "g", "clients": [{"username": "ann"}], "roles": [{"rolename": "r"}]}],
			"roles": [{"rolename": "r", "acls": [%s]}]}`, cmp.Or(c.defaults, `"publishClientReceive": true`), dynamicSecret, strings.Join(c.rules, ",")))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		acl, _, err := ParseACL(got.ACL)
		var lines []string
		for _, r := range acl["ann"] {
			lines = append(lines, fmt.Sprint(r.Access, " ", r.Filter))
		}
		if err != nil || strings.Join(lines, ", ") != c.lines || len(got.Left) != c.left {
			t.Errorf("%s: the rules are %q, and %q are left (%v)", name, lines, got.Left, err)
		}
		if allowsAll := strings.Contains(c.lines, "$SYS"); allowsAll != (len(got.Warnings) == 1) {
			t.Errorf("%s: the warnings are %q", name, got.Warnings)
		}
	}
}

func TestDynamicSecurityNamesTheClientsThatItCannotCarry(t *testing.T) {
	t.Parallel()
	got, err := TranslateDynamicSecurity(fmt.Appendf(nil, `{"clients": [{"username": "ann", %[1]s}, {"username": "off", "disabled": true, %[1]s},
		{"username": "bound", "clientid": "b", %[1]s}, {"username": "bare"}, {"username": "x\ny", %[1]s}, {}]}`, dynamicSecret))
	passwords, _ := ParsePasswords(got.Passwords)
	_, hasAnn := passwords["ann"]
	if _, hasBound := passwords["bound"]; err != nil || len(passwords) != 2 || !hasAnn || !hasBound || len(got.Left) != 4 {
		t.Errorf("the users are\n%s\nand %q are left (%v)", got.Passwords, got.Left, err)
	}
	for _, wrong := range []string{"", "[]", "{}", "ann:$7$1$a$b"} {
		if _, err := TranslateDynamicSecurity([]byte(wrong)); err == nil {
			t.Errorf("%q is accepted", wrong)
		}
	}
}
