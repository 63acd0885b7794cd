package mosquitto

import (
	"strings"
	"testing"
)

func TestACLFileIsReadAsEditorsSaveIt(t *testing.T) {
	t.Parallel()
	const want = "topic read public/#\npattern write dev/%u/%c\n\nuser ann lee\ntopic readwrite a\ntopic deny a b\n\nuser bob\n"
	const file = "# rules\ntopic read public/#\nuser ann lee\ntopic a\n\nuser bob\npattern write dev/%u/%c\nuser ann lee\n  topic deny  a b \n"
	for _, text := range []string{
		want, file, "\ufeff" + strings.ReplaceAll(file, "\n", "\r\n"), strings.ReplaceAll(file, "\n", "\r"),
		strings.ReplaceAll(file, "topic read ", "Topic\tREAD\t"), "\xff\xfe" + strings.Join(strings.Split(file, ""), "\x00") + "\x00",
	} {
		if acl, warnings, err := ParseACL([]byte(text)); err != nil || len(warnings) > 0 || FormatACL(acl) != want {
			t.Errorf("%q is read as %q, with %q and %v", text, FormatACL(acl), warnings, err)
		}
	}
}

func TestARuleThatHardlyMeansWhatItSaysGetsAWarning(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"topic dev/%u": "begins with pattern", "topic read": "name of a topic", "topic read $share/g/a": "no effect",
		`topic read "a"`: "quotes", "topic read a\u00a0b": "no-break space",
	} {
		_, warnings, err := ParseACL([]byte("topic a\n" + line))
		if err != nil || len(warnings) != 1 || !strings.HasPrefix(warnings[0], "line 2") || !strings.Contains(warnings[0], want) {
			t.Errorf("%q: got %q and %v, want %q", line, warnings, err, want)
		}
	}
}

func TestWrongLineIsNamedAndNoSecretIsQuoted(t *testing.T) {
	t.Parallel()
	hash := "$7$101$c2FsdA==$" + strings.Repeat("A", 86) + "=="
	check := func(line, want string, err error) {
		if err == nil || !strings.HasPrefix(err.Error(), "line 2") || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "sesame") {
			t.Errorf("%q: got %v, want %q", line, err, want)
		}
	}
	for line, want := range map[string]string{
		"ann:sesame": "begins with", "topic": "missing", "topic raed a": "none of", "topic read a/#/b": "not a valid topic filter",
		"topic read a # why": "comment", "user anonymous": "reserved", "user": "0 bytes", "topic deny a\u200b": "U+200B",
	} {
		_, _, err := ParseACL([]byte("topic a\n" + line))
		check(line, want, err)
	}
	for line, want := range map[string]string{
		"sesame": "colon", "bob:sesame": "mosquitto_passwd -U", "bob:$6$sesame": "hash of Mosquitto", "ann:" + hash: "line 1", ":" + hash: "0 bytes",
	} {
		_, err := ParsePasswords([]byte("ann:" + hash + "\r\n" + line))
		check(line, want, err)
	}
}
