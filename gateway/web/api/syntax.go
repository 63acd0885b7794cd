package api

import (
	"bytes"
	"encoding/json"
	"slices"
	"unicode"
	"unicode/utf8"
)

const jsonSpace = " \t\r\n"

// refuseSyntax returns the error for a JSON syntax error at an index. It names common editing
// mistakes, and quotes nothing, because the text may contain a password.
func refuseSyntax(text []byte, at int) error {
	for at > 0 && at < len(text) && !utf8.RuneStart(text[at]) {
		at-- // Go 1.27 reports the last byte of an unexpected character
	}
	before, rest := bytes.TrimRight(text[:at], jsonSpace), text[at:]
	begins := func(prefixes ...string) bool {
		return slices.ContainsFunc(prefixes, func(p string) bool { return bytes.HasPrefix(rest, []byte(p)) })
	}
	ends := func(suffixes ...string) bool {
		return slices.ContainsFunc(suffixes, func(s string) bool { return bytes.HasSuffix(before, []byte(s)) })
	}
	const trailingComma = ": JSON allows no trailing comma; remove it"
	cause := ""
	switch {
	case bytes.HasSuffix(text[:at], []byte(`\`)):
		cause = ": a backslash in a string must be written twice"
	case begins("//", "/*", "#"):
		cause = ": JSON allows no comments; remove this one"
	case begins("}", "]") && ends(","):
		at, cause = len(before)-1, trailingComma
	case string(bytes.TrimRight(rest, jsonSpace)) == ",":
		cause = trailingComma
	case begins("'", "“", "”", "„", "‘"):
		cause = `: JSON needs straight double quotes`
	case bytes.IndexFunc(rest, unicode.IsLetter) == 0 && ends("{", "[", ",", ":"):
		cause = ": names and strings need double quotes, and true, false and null are in lower case"
	case begins(`"`, "{", "[") && len(before) < at && !ends("{", "[", ",", ":") && !json.Valid(before):
		cause = ": a comma or a colon is missing before this place"
	}
	line, column := 1+bytes.Count(text[:at], []byte("\n")), at-bytes.LastIndexByte(text[:at], '\n')
	return BadRequest("not valid JSON at line %d, column %d%s", line, column, cause)
}
