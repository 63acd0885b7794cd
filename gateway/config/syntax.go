package config

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// syntaxHint looks for a mistake that is hard to see in an editor and that the YAML parser does not
// explain. line is where the parser gave up, or 0. It returns the line of the mistake and the
// remedy, or 0 and "".
func syntaxHint(text []byte, line int) (int, string) {
	whole := strings.TrimPrefix(string(text), "\ufeff")
	if strings.Contains(whole, "\x00") {
		return 0, "" // UTF-16, which the parser decodes by itself
	}
	n := 0
	for s := range strings.Lines(whole) {
		n++
		code, _, _ := strings.Cut(s, "#")
		key, value, _ := strings.Cut(code, ":")
		afterColon, _ := utf8.DecodeRuneInString(value)
		switch {
		case !utf8.ValidString(s):
			return n, "the line is not UTF-8; save the file as UTF-8"
		case n > line:
		case strings.HasPrefix(code, "```"):
			return n, "``` is Markdown; remove the line"
		case n == line && strings.HasPrefix(strings.TrimLeft(code, " "), "\t"):
			return n, "the line is indented with a tab; use spaces"
		case strings.ContainsFunc(key, isUnicodeSpace) || isUnicodeSpace(afterColon):
			return n, "the line has a no-break space or another Unicode space; use a plain one"
		}
	}
	return 0, ""
}

func isUnicodeSpace(r rune) bool { return r > unicode.MaxASCII && unicode.IsSpace(r) }
