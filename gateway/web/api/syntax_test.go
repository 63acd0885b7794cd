package api

import (
	"strings"
	"testing"
)

func TestWrongJSONIsRefusedWithItsCauseAndPlace(t *testing.T) {
	t.Parallel()
	const comment, comma = ": JSON allows no comments; remove this one", ": JSON allows no trailing comma; remove it"
	const bare = ": names and strings need double quotes, and true, false and null are in lower case"
	const missing = ": a comma or a colon is missing before this place"
	for text, want := range map[string]string{
		"// ours\n{}":                        "line 1, column 1" + comment,
		"{\n  \"a\": 1 /* one */\n}":         "line 2, column 10" + comment,
		"{\r\n  # none\r\n}":                 "line 2, column 3" + comment,
		"{}\n\n// the end\n":                 "line 3, column 1" + comment,
		"{\"a\": 1,\n\n}":                    "line 1, column 8" + comma,
		"{\"a\": [\n  {},\r\n  {},\r\n ]\n}": "line 3, column 5" + comma,
		"{},\n":                              "line 1, column 3" + comma,
		"{'a': 1}":                           "line 1, column 2: JSON needs straight double quotes",
		"{“a”: 1}":                           "line 1, column 2: JSON needs straight double quotes",
		`{"pattern": "^a\.b"}`:               "line 1, column 17: a backslash in a string must be written twice",
		`{"a": "// b,]" "c"}`:                "line 1, column 16" + missing,
		"{\"a\": [{}\n {}]}":                 "line 2, column 2" + missing,
		`{"a" "b"}`:                          "line 1, column 6" + missing,
		`{a: 1}`:                             "line 1, column 2" + bare,
		`{"a": True}`:                        "line 1, column 7" + bare,
		"{}\n{}":                             "line 2, column 1",
		`{"a": 1`:                            "one complete JSON object",
	} {
		if _, err := ParseFields([]byte(text)); err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("%q: the error is %v, want %q", text, err, want)
		}
	}
}
